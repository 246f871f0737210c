import { expect } from 'chai';
import { advertisedAddress, joinCluster } from '../../../../cli/commands/nodes/join.ts';
import type { Address } from '../../../../src/wire/address.ts';
import {
  type ReceivedRequest,
  rejection,
  reply,
  type ScriptedServer,
  startScriptedServer,
} from '../../../shared/scripted-server.ts';
import { simulated, simulation } from '../../../shared/simulated.ts';

describe(
  'joining a cluster with --join',
  simulated(() => {
    let cluster: ScriptedServer;
    afterEach(() => cluster.close());

    it('a node advertises the given address, else the one it listens on, else its own end of a connection to a seed', async () => {
      cluster = await startScriptedServer(() => {});
      const options = {
        seeds: `127.0.0.1:1,${cluster.address}`,
        log() {},
        signal: new AbortController().signal,
      };
      const advertised = async (address: string, given?: Address) =>
        (await advertisedAddress(given, { ...options, self: { id: 'n2', address } })).address;
      expect(await advertised('0.0.0.0:7002', { host: 'n2.example', port: 80 })).to.equal('n2.example:80');
      expect(await advertised('10.0.0.2:7002')).to.equal('10.0.0.2:7002');
      expect(await advertised('0.0.0.0:7002')).to.equal('127.0.0.1:7002');
    });

    it('a node waits while its seed is itself still joining', async () => {
      const self = { id: 'n2', address: '127.0.0.1:7002' };
      const members = [{ ...self, role: 'voter' }];
      const statuses = [
        { cluster: null, members },
        { cluster: 'c', members: [] },
        { cluster: 'c', members },
      ];
      cluster = await startScriptedServer(({ id, op }, socket) =>
        reply(socket, id, { ok: true, rev: 0, ...(op === 'status' && statuses.shift()) }),
      );
      const signal = new AbortController().signal;
      await joinCluster({ self, seeds: cluster.address, cluster: 'c', wantsVote: true, log() {}, signal });
      expect(statuses).to.deep.equal([]);
    });

    it('a node leaves a seed that is no member for the next one', async () => {
      const self = { id: 'n2', address: '127.0.0.1:7002' };
      const status = { ok: true, rev: 0, cluster: 'c', members: [{ ...self, role: 'voter' }] };
      cluster = await startScriptedServer(({ id }, socket) => reply(socket, id, status));
      const empty = await startScriptedServer(({ id }, socket) =>
        reply(socket, id, { ...status, node: 'n3', cluster: null, members: [] }),
      );
      const stop = new AbortController();
      const timer = simulation().main.clock.after(10_000, () => stop.abort(new Error('it has not joined')));
      const options = { self, cluster: 'c', wantsVote: true, signal: stop.signal };
      const messages: string[] = [];
      try {
        // The first seed is chosen at random.
        for (let attempt = 0; attempt < 20 && messages.length === 0; attempt += 1)
          await joinCluster({
            ...options,
            seeds: [empty.address, cluster.address],
            log: text => messages.push(text),
          });
      } finally {
        timer.stop();
        await empty.close();
      }
      expect(messages).to.deep.equal([
        'cannot join yet, and will retry: n3 is not a member of a cluster yet',
      ]);
    });

    it('each completed step of joining is reported once, even if its reply was lost', async () => {
      const self = { id: 'n2', address: '127.0.0.1:7002' };
      let role: 'none' | 'learner' | 'voter' = 'none';
      cluster = await startScriptedServer((request: ReceivedRequest, socket) => {
        if (request.op === 'status') {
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
        'is a learner now, and is catching up',
        'is a voter now',
      ]);
      // A restarted node is already a member, so it reports no steps.
      reported.length = 0;
      await join();
      expect(reported).to.deep.equal([]);
    });
  }),
);
