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

describe(
  'hold-level on, sent to a node that has not been upgraded',
  simulated(() => {
    let oldNode: ScriptedServer;
    let upgradedNode: ScriptedServer;

    const startNode = (node: string, members: readonly object[], holdReply: object) =>
      startScriptedServer(({ id, op }, socket) =>
        reply(socket, id, op === 'status' ? { ok: true, rev: 0, node, members } : holdReply),
      );

    beforeEach(async () => {
      upgradedNode = await startNode('n1', [], { ok: true, rev: 0, level: 10 });
    });
    afterEach(() => Promise.all([oldNode.close(), upgradedNode.close()]));

    async function holdThroughOldNode(members: readonly object[], ...flags: string[]) {
      oldNode = await startNode('n3', members, rejection('BAD_REQUEST', true, false));
      return runInProcess(['hold-level', 'on', '--address', oldNode.address, ...flags]);
    }

    slow.it('an upgraded member holds the level', async () => {
      const result = await holdThroughOldNode([{ id: 'n1', address: upgradedNode.address }]);
      expect(result).to.include({ status: 0, err: '' });
      expect(result.out).to.include('is held at 10');
      expect(upgradedNode.received.at(-1)).to.include({ op: 'hold-level', on: true });
    });

    slow.it('--json prints only the reply of the upgraded member', async () => {
      const { out } = await holdThroughOldNode([{ id: 'n1', address: upgradedNode.address }], '--json');
      expect(JSON.parse(out)).to.include({ ok: true, level: 10 });
    });

    it("a warning corrects an older node's advice to restore a backup if every member rejects the hold", async () => {
      const { status, err } = await holdThroughOldNode([]);
      expect(status).to.equal(2);
      expect(err).to.include('upgrade one first').and.include('needs no restore');
    });

    slow.it('a warning names the members that could not be asked', async () => {
      const { address } = upgradedNode;
      await upgradedNode.close();
      const { status, err } = await holdThroughOldNode([{ id: 'n1', address }]);
      expect(status).to.equal(2);
      expect(err).to.include(`${address} did not reply`).and.not.include('needs no restore');
    });
  }),
);
