import { OPS } from '../../../src/wire/ops.ts';
import type { Reply } from '../../../tools/shared/line-client.ts';
import { advance } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { allowWarnings } from '../../shared/warnings.ts';
import { ScriptedPeer } from './scripted-peer.ts';

/** A write, and a feature level that is too low for it. */
export const NEW_REQUEST: { readonly op: string } = JSON.parse(OPS['set-policy'].example);
export const OLD_LEVEL = OPS['set-policy'].level - 1;

/** For each test of a simulated suite: n1 and n2 run this version, and the scripted n3 announces `OLD_LEVEL`. */
export class MixedCluster {
  readonly cluster = TestCluster.forEachTest();
  readonly oldNode = new ScriptedPeer('n3');
  #id = '';

  constructor() {
    allowWarnings();
    beforeEach(async () => {
      const { cluster, oldNode } = this;
      for (const id of ['n1', 'n2']) await cluster.start(id);
      const nodes = { n1: cluster.address('n1'), n2: cluster.address('n2'), n3: oldNode.address };
      this.#id = (await cluster.request('n1', { op: 'init', nodes })).cluster;
      await this.announce({ level: OLD_LEVEL });
    });
  }

  /** Sends n3's handshake to both nodes, and lets a leader act on it. Resolves with their replies. */
  async announce(fields: object): Promise<Reply[]> {
    const dials = this.cluster.nodes.map(node => this.oldNode.dial(node, { cluster: this.#id, ...fields }));
    const replies = await Promise.all(dials);
    await this.cluster.leader();
    await advance(300);
    return replies;
  }

  async levels(): Promise<number[]> {
    const statuses = await Promise.all(this.cluster.ids.map(id => this.cluster.status(id)));
    return statuses.map(({ level }) => level);
  }
}
