import { LineClient } from '../../tools/shared/line-client.ts';
import { byteLevelTests } from './hostile/bytes.ts';
import { loadTests } from './hostile/load.ts';
import { mutatedLineTests } from './hostile/mutations.ts';
import type { Target } from './hostile/target.ts';
import { wrongTypeTests } from './hostile/wrong-types.ts';
import { RUNS_LONG_TESTS } from './long.ts';
import type { ForkedNode } from './nodes.ts';

/** A node for hostile input, in its own process. `start` resolves when the node accepts writes. */
export interface HostileInputTarget {
  readonly name: string;
  readonly start: () => Promise<ForkedNode>;
}

/** Sends what attackers and broken clients send. The node must keep running, limit its memory, and serve other clients. */
export function hostileInputSuite({ name, start }: HostileInputTarget): void {
  describe(`${name} survives hostile input`, function () {
    this.timeout(60_000);
    let node: ForkedNode;
    const clients: LineClient[] = [];
    const target: Target = {
      node: () => node,
      connect: async options => {
        const client = await LineClient.connect(node.address, options);
        clients.push(client);
        return client;
      },
    };

    before(async () => {
      node = await start();
    });
    afterEach('is alive, and serves a new client', async () => {
      if (!node.isAlive) throw new Error('the node has exited');
      const client = await LineClient.connect(node.address);
      if (!(await client.request('ping')).ok) throw new Error('the node does not respond to a ping');
      await Promise.all([client, ...clients.splice(0)].map(connection => connection.close()));
    });
    after(() => node.kill());

    // `npm test` runs these against stage 6, which has more operations.
    if (RUNS_LONG_TESTS) wrongTypeTests(target);
    mutatedLineTests(target);
    byteLevelTests(target);
    loadTests(target);
  });
}
