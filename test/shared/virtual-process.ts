import { AsyncLocalStorage } from 'node:async_hooks';
import { EventEmitter } from 'node:events';
import { PassThrough } from 'node:stream';
import { backgroundScope } from '../../client/connection/background.ts';
import type { SimHost } from '../../sim/system/host.ts';
import type { Clock } from '../../src/ports/clock.ts';
import type { Network } from '../../src/ports/platform.ts';
import { isSimulated, simulation } from './simulated.ts';

export interface Exit {
  readonly status: number | null;
  readonly signal: NodeJS.Signals | null;
}

const running = new AsyncLocalStorage<VirtualProcess>();
const living = new Set<VirtualProcess>();

/**
 * Runs a function as if it were a process. Within it, `process` has its own standard streams, environment and signal
 * handlers. In a simulation it also has its own timers and sockets, by default on the machine `cli`.
 */
export class VirtualProcess {
  readonly stdin = new PassThrough();
  readonly stdout = new PassThrough();
  readonly stderr = new PassThrough();
  readonly env: NodeJS.ProcessEnv;
  readonly signals = new EventEmitter();
  readonly host: SimHost | undefined;
  /** Resolves once all output has been read. */
  readonly exit: Promise<Exit>;
  #end: (exit: Exit) => void = () => {};

  constructor(main: () => Promise<number>, env: NodeJS.ProcessEnv, host?: SimHost) {
    this.env = env;
    virtualiseProcess();
    if (isSimulated()) {
      virtualisePlatform(simulation().main);
      this.host = host ?? simulation().createHost('cli');
    }
    living.add(this);
    this.exit = new Promise<Exit>((resolve, reject) => {
      this.#end = resolve;
      running.run(this, main).then(status => resolve({ status, signal: null }), reject);
    }).finally(() => this.#release());
  }

  /** Calls the handlers of a signal. Without any, the process ends, which needs a simulation. */
  kill(signal: NodeJS.Signals): void {
    if (!living.has(this) || running.run(this, () => this.signals.emit(signal, signal))) return;
    if (this.host === undefined) throw new Error(`${signal} can end only a simulated command`);
    if (signal === 'SIGSTOP') this.host.pause();
    else if (signal === 'SIGCONT') this.host.resume();
    else {
      this.host.kill();
      this.#end({ status: null, signal });
    }
  }

  async #release(): Promise<void> {
    await new Promise(resolve => setImmediate(resolve));
    this.host?.kill();
    living.delete(this);
    // While it is enabled, every promise of this process is slower, in later test files too.
    if (living.size === 0) running.disable();
  }
}

let isProcessVirtual = false;

function virtualiseProcess(): void {
  if (isProcessVirtual) return;
  isProcessVirtual = true;
  for (const name of ['stdin', 'stdout', 'stderr', 'env'] as const) {
    const real = Object.getOwnPropertyDescriptor(process, name) ?? {};
    Object.defineProperty(process, name, {
      get: () => running.getStore()?.[name] ?? real.value ?? real.get?.(),
      set: value => {
        real.value = value;
      },
    });
  }
  const emitter: EventEmitter = process;
  for (const name of ['on', 'once', 'off'] as const) {
    const method = emitter[name];
    emitter[name] = (event, listener) => {
      const signals = String(event).startsWith('SIG') ? running.getStore()?.signals : undefined;
      return method.call(signals ?? process, event, listener);
    };
  }
  // A client's background work leaves the context of its caller, but must stay in its process.
  const runInScope = backgroundScope.runInAsyncScope.bind(backgroundScope);
  backgroundScope.runInAsyncScope = work => runInScope(keepContext(work as () => never));
  const { kill } = process;
  process.kill = (pid, signal = 'SIGTERM') => {
    const current = running.getStore();
    if (current === undefined || pid !== process.pid || signal === 0) return kill(pid, signal);
    current.kill(signal as NodeJS.Signals);
    return true;
  };
}

const virtualHosts = new WeakSet<SimHost>();

/**
 * Makes the current platform hand the timers and sockets of a virtual process to its own host. Their callbacks keep the
 * asynchronous context, as those of Node.js do.
 */
function virtualisePlatform(main: SimHost): void {
  if (virtualHosts.has(main)) return;
  virtualHosts.add(main);
  const own = { clock: main.clock, network: main.network };
  const host = () => running.getStore()?.host ?? own;
  const clock: Clock = {
    date: () => own.clock.date(),
    now: () => own.clock.now(),
    soon: callback => host().clock.soon(keepContext(callback)),
    sendSoon: callback => host().clock.sendSoon(keepContext(callback)),
    after: (milliseconds, callback) => host().clock.after(milliseconds, keepContext(callback)),
    every: (milliseconds, callback) => host().clock.every(milliseconds, keepContext(callback)),
  };
  const network: Network = {
    ...own.network,
    connect: (options, onConnect) => {
      const socket = host().network.connect(options, onConnect);
      const emitter: EventEmitter = socket;
      emitter.emit = keepContext(emitter.emit.bind(socket));
      return socket;
    },
  };
  Object.assign(main, { clock, network });
}

function keepContext<Args extends unknown[], Result>(
  callback: (...args: Args) => Result,
): (...args: Args) => Result {
  const current = running.getStore();
  if (current === undefined) return callback;
  return (...args) => (living.has(current) ? running.run(current, callback, ...args) : callback(...args));
}
