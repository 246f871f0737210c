import { expect } from 'chai';
import { joinCluster } from '../../../cli/cluster/join.ts';
import {
  type ReceivedRequest,
  rejection,
  reply,
  type ScriptedServer,
  startScriptedServer,
} from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';

describe(
  'joining a cluster with --join',
  simulated(() => {
    let cluster: ScriptedServer;
    afterEach(() => cluster.close());

    it('each completed step of joining is reported once, even if its reply was lost', async () => {
      const self = { id: 'n2', address: '127.0.0.1:7002' };
      let role: 'none' | 'learner' | 'voter' = 'none';
      cluster = await startScriptedServer((request: ReceivedRequest, socket) => {
        if (request.op === 'members') {
          const selfMember = role === 'none' ? [] : [{ ...self, role }];
          const members = [{ id: 'n1', address: cluster.address, role: 'voter' }, ...selfMember];
          reply(socket, request.id, { ok: true, rev: 0, members });
          return;
        }
        if (request.op === 'add-learner' && role !== 'none') {
          reply(socket, request.id, { ok: true, rev: 0, members: [] });
          return;
        }
        role = request.op === 'add-learner' ? 'learner' : 'voter';
        const code = role === 'learner' ? 'LEADER_LOST' : 'CONFLICT';
        reply(socket, request.id, rejection(code, role === 'voter', role === 'learner'));
      });
      const reported: string[] = [];
      const join = () =>
        joinCluster({
          self,
          seeds: cluster.address,
          wantsVote: true,
          log: text => reported.push(text),
          signal: new AbortController().signal,
        });
      await join();
      expect(reported.filter(text => !text.startsWith('cannot join yet'))).to.deep.equal([
        'is a learner now, and catches up',
        'is a voter now',
      ]);
      // A restarted node is already a member, so it reports no steps.
      reported.length = 0;
      await join();
      expect(reported).to.deep.equal([]);
    });
  }),
);
