import { expect } from 'chai';
import { slow } from '../../../shared/long.ts';
import { runInProcess } from '../../../shared/program.ts';
import {
  rejection,
  reply,
  type ScriptedServer,
  startScriptedServer,
} from '../../../shared/scripted-server.ts';
import { simulated } from '../../../shared/simulated.ts';
import { MixedCluster, OLD_LEVEL } from '../../../src/node/mixed-cluster.ts';

describe(
  'hold-level on, sent to a node that has not been upgraded',
  simulated(() => {
    const mixed = new MixedCluster();
    const { cluster } = mixed;
    let oldNode: ScriptedServer;

    afterEach(() => oldNode.close());

    async function holdThroughOldNode(code: string, members: readonly object[], ...flags: string[]) {
      await mixed.oldNode.disconnect();
      oldNode = await startScriptedServer(({ id, op }, socket) => {
        const status = { ok: true, rev: 0, node: 'n3', members };
        reply(socket, id, op === 'status' ? status : rejection(code, true, false));
      });
      return runInProcess(['hold-level', 'on', '--address', oldNode.address, ...flags]);
    }

    for (const code of ['BAD_REQUEST', 'UNKNOWN_OP'])
      slow.it(`an upgraded member holds the level after ${code}`, async () => {
        const result = await holdThroughOldNode(code, [{ id: 'n1', address: cluster.address('n1') }]);
        expect(result).to.include({ status: 0, err: '' });
        expect(result.out).to.include(`is held at ${OLD_LEVEL}`);
        expect(await cluster.status('n2')).to.have.property('hold');
      });

    slow.it('--json prints only the reply of the upgraded member', async () => {
      const members = [{ id: 'n1', address: cluster.address('n1') }];
      const { out } = await holdThroughOldNode('BAD_REQUEST', members, '--json');
      expect(JSON.parse(out)).to.include({ ok: true, level: OLD_LEVEL });
    });

    it("a warning corrects an older node's advice to restore a backup if every member rejects the hold", async () => {
      const { status, err } = await holdThroughOldNode('BAD_REQUEST', []);
      expect(status).to.equal(2);
      expect(err).to.include('upgrade one first').and.include('needs no restore');
    });

    slow.it('a warning names the members that could not be asked', async () => {
      const address = cluster.address('n1');
      await cluster.stop('n1');
      const { status, err } = await holdThroughOldNode('BAD_REQUEST', [{ id: 'n1', address }]);
      expect(status).to.equal(2);
      expect(err).to.include(`${address} did not reply`).and.not.include('needs no restore');
    });
  }),
);
