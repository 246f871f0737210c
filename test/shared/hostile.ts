import { bytes } from './hostile/bytes.ts';
import { load } from './hostile/load.ts';
import { mutations } from './hostile/mutations.ts';
import { IDLE_MID_LINE, type Target } from './hostile/target.ts';
import { wrongTypes } from './hostile/wrong-types.ts';
import { LineClient } from '../../tools/shared/line-client.ts';
import type { ForkedNode, TestOptions } from './nodes.ts';

/** A node for hostile input, in its own process. `start` resolves when the node accepts changes. */
export interface Hostile {
  readonly name: string;
  readonly start: (options: TestOptions) => Promise<ForkedNode>;
}

/** Sends what attackers and broken clients send. The node must keep running, limit its memory, and serve other clients. */
export function hostile({ name, start }: Hostile): void {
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
      node = await start({ idleMidLine: IDLE_MID_LINE });
    });
    afterEach('is alive, and serves a new client', async () => {
      if (!node.isAlive) throw new Error('the node is gone');
      const client = await LineClient.connect(node.address);
      if (!(await client.ask('ping')).ok) throw new Error('the node does not answer a ping');
      await Promise.all([client, ...clients.splice(0)].map(one => one.close()));
    });
    after(() => node.kill());

    wrongTypes(target);
    mutations(target);
    bytes(target);
    load(target);
  });
}
