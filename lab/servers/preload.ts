/**
 * The surroundings of a small server in the lab, loaded with `node --import` before its unchanged code. They do for it
 * what the production server does with flags: its connections pass through the switchboard, its timers follow slow
 * motion, and it ends with the lab. Nothing here reads or changes the server's state.
 */
import { syncBuiltinESMExports } from 'node:module';
import net, { type LookupFunction, type Socket, type TcpNetConnectOpts } from 'node:net';
import { promisify } from 'node:util';
import type { ReportRequest } from '../../server/ports/parent-messages.ts';

/** For the port of each other node, the port of the switchboard's route to it, or null while that node is down. */
export interface RouteTable {
  readonly raftline: 'routes';
  readonly routes: Readonly<Record<number, number | null>>;
}

let routes: RouteTable['routes'] | undefined;
let pace = 1;

process.on('message', (message: RouteTable | ReportRequest) => {
  if (message.raftline === 'routes') routes = message.routes;
  else if (message.raftline === 'look') pace = message.pace;
});
process.channel?.unref();
// The lab keeps standard input open for as long as it runs.
process.stdin.on('end', () => process.exit()).resume();
process.stdin.unref();

const { connect } = net;

/**
 * The judge gives each node the routes as its peers' addresses. Here, people follow the servers' redirects and type
 * addresses into `add-learner`, so all nodes know the real ones, and each connection is diverted when it is opened.
 */
function connectThroughSwitchboard(...args: unknown[]): Socket {
  const [options, ...rest] = args as [TcpNetConnectOpts, ...unknown[]];
  const { host = 'localhost', port } = options;
  const isLocal = port !== undefined && ['127.0.0.1', 'localhost'].includes(host);
  // Until the first table has arrived, all nodes count as down.
  const route = routes === undefined ? null : routes[port];
  if (!isLocal || route === undefined) return Reflect.apply(connect, net, args);
  // A route accepts every connection, but stage 8 recognises a dead leader by a refusal.
  const target =
    route === null ? { host: 'localhost', lookup: refusal(port) } : { host: '127.0.0.1', port: route };
  return Reflect.apply(connect, net, [{ ...options, ...target }, ...rest]);
}

/** A failed lookup is the one supported way to make a new socket fail with a chosen error. */
function refusal(port: number): LookupFunction {
  const error = Object.assign(new Error(`connect ECONNREFUSED 127.0.0.1:${port}`), { code: 'ECONNREFUSED' });
  return (_host, _options, callback) => process.nextTick(callback, error);
}

Object.assign(net, { connect: connectThroughSwitchboard, createConnection: connectThroughSwitchboard });
syncBuiltinESMExports();

type Callback = (...args: unknown[]) => void;
const { setTimeout, setInterval } = globalThis;

function setPacedTimeout(callback: Callback, milliseconds = 1, ...args: unknown[]): NodeJS.Timeout {
  return setTimeout(callback, Math.min(milliseconds / pace, 2 ** 31 - 1), ...args);
}

/** An interval outlives changes of the pace, so it keeps its period and skips calls: nine in ten at 1/10. */
function setPacedInterval(callback: Callback, milliseconds = 1, ...args: unknown[]): NodeJS.Timeout {
  let skipped = 0;
  return setInterval(() => {
    skipped = (skipped + 1) % Math.round(1 / pace);
    if (skipped === 0) callback(...args);
  }, milliseconds);
}

Object.assign(setPacedTimeout, { [promisify.custom]: promisify(setTimeout) });
Object.assign(globalThis, { setTimeout: setPacedTimeout, setInterval: setPacedInterval });
