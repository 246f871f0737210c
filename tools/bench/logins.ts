import { once } from 'node:events';
import { connect as connectSocket, type Socket } from 'node:net';
import { join } from 'node:path';
import { connect } from '../../client/client.ts';
import { NodeProcess } from '../../lab/cluster/node-process.ts';
import { type Spread, spread } from './measure.ts';
import { freePorts } from './ports.ts';

/** Connections that guess passwords, and the users whose passwords they guess. */
const ATTACKER_COUNT = 100;
const USER_COUNT = 5;
const WRITES_PER_ROUND = 200;

/** The 99th percentiles of write latency, in milliseconds. */
export interface LoginMeasurement {
  readonly quiet: Spread;
  readonly flooded: Spread;
}

/** Measures the writes of one client, with and without a flood of wrong passwords on other connections. */
export async function measureLogins(directory: string, rounds: number): Promise<LoginMeasurement> {
  const [port] = await freePorts(1);
  const address = `127.0.0.1:${port}`;
  const flags = ['--nodes', `n1=${address}`, '--data', join(directory, 'logins')];
  const node = new NodeProcess({ id: 'n1', address }, { flags });
  await node.start();
  const client = connect(address);
  try {
    await client.request('set-user', { user: 'root', password: 'bench', all: true });
    const p99 = async () => {
      const times: number[] = [];
      for (let count = 0; count < WRITES_PER_ROUND; count += 1) {
        const startedAt = performance.now();
        await client.set('/a', `${count}`);
        times.push(performance.now() - startedAt);
      }
      return times.sort((a, b) => a - b)[Math.floor(0.99 * WRITES_PER_ROUND)] ?? 0;
    };
    await p99();
    const quiet: number[] = [];
    const flooded: number[] = [];
    for (let round = 0; round < rounds; round += 1) {
      quiet.push(await p99());
      const attackers = await Promise.all(
        Array.from({ length: ATTACKER_COUNT }, (_, index) => attack(port, index)),
      );
      flooded.push(await p99());
      for (const attacker of attackers) attacker.destroy();
    }
    return { quiet: spread(quiet), flooded: spread(flooded) };
  } finally {
    await client.close();
    await node.stop();
  }
}

/** Tries one password after the other, for as long as the connection is open. */
async function attack(port: number | undefined, number: number): Promise<Socket> {
  const socket = connectSocket({ port: port ?? 0, host: '127.0.0.1' });
  await once(socket, 'connect');
  let attempts = 0;
  const guess = () => {
    attempts += 1;
    const login = { op: 'auth', user: `user${number % USER_COUNT}`, password: `${number} ${attempts}` };
    socket.write(`${JSON.stringify(login)}\n`);
  };
  socket.on('data', guess).on('error', () => {});
  guess();
  return socket;
}
