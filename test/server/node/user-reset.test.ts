import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { expect } from 'chai';
import type { RaftNode } from '../../../server/node/raft-node.ts';
import { resetFilePath, resetUser } from '../../../server/node/user-reset.ts';
import { addEventsListener } from '../../../server/ports/events.ts';
import type { Responder } from '../../../server/ports/requests.ts';
import { OWNER_LOGIN } from '../../../server/state/access.ts';
import { nodeDnsName } from '../../../src/files/certificate-names.ts';
import { failure } from '../../../src/wire/errors.ts';
import { failed, type Outcome } from '../../../src/wire/reply.ts';
import { long } from '../../shared/long.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { advance, now, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

long.describe(
  'the user that raftline reset-user leaves in a data directory',
  simulated(() => {
    const cluster = TestCluster.forEachTest();
    const request = JSON.stringify({ op: 'set-user', user: 'rescue', hash: cheapHash('rescue'), all: true });
    const file = () => resetFilePath(cluster.temporaryDirectory);
    let warnings: string[];
    let removeListener: () => void;
    beforeEach(() => {
      warnings = [];
      removeListener = addEventsListener(
        ({ event, message }) => event === 'user-reset' && warnings.push(message),
      );
    });
    afterEach(() => removeListener());

    /** Starts the reset at a node that gives these replies in turn, and none for `undefined`. */
    function reset(outcomes: (Outcome | undefined)[]) {
      const attempts: Responder[] = [];
      const execute = (_request: object, responder: Responder) => {
        attempts.push(responder);
        const outcome = outcomes.shift();
        if (outcome !== undefined) responder.reply(outcome);
      };
      const node = { id: 'n1', stage: 8, requests: { execute } };
      const cancel = resetUser(
        node as unknown as RaftNode,
        simulation().main.clock,
        cluster.temporaryDirectory,
      );
      return { attempts, cancel };
    }

    it('the request is repeated after a temporary failure or no reply, until it succeeds', async () => {
      writeFileSync(file(), request);
      const startedAt = now();
      const { attempts } = reset([failed(failure('NO_LEADER', 'wait')), undefined, { ok: true, rev: 1 }]);
      expect(existsSync(file())).to.equal(true);
      await advance(20_000);
      expect(attempts.map(({ deadline }) => Math.round((deadline - startedAt) / 10) * 10)).to.deep.equal([
        5_000, 5_500, 11_000,
      ]);
      expect(attempts[0]).to.include({ login: OWNER_LOGIN, certificateName: nodeDnsName('n1') });
      expect(warnings).to.deep.equal([
        'n1 has created the user from raftline reset-user, with all permissions',
      ]);
      expect(existsSync(file())).to.equal(false);
    });

    it('a cancelled reset is not repeated, and keeps its file', async () => {
      writeFileSync(file(), request);
      const { attempts, cancel } = reset([]);
      cancel();
      await advance(20_000);
      expect(attempts).to.have.length(1);
      expect(existsSync(file())).to.equal(true);
    });

    it('an invalid request is reported and discarded', async () => {
      writeFileSync(file(), '{"op":"set-user"}');
      const { attempts } = reset([]);
      await advance(20_000);
      expect([attempts.length, warnings.length, existsSync(file())]).to.deep.equal([0, 1, false]);
      expect(warnings[0]).to.match(/^n1 cannot create the user from raftline reset-user: /);
    });

    it('an unreadable file is reported, and a missing one is not', () => {
      reset([]);
      expect(warnings).to.deep.equal([]);
      mkdirSync(file());
      reset([]);
      expect(warnings.join()).to.match(/^n1 cannot read the user to create: EISDIR/);
    });

    it('a node creates the user when it starts, and keeps the file if it stops before it has a cluster', async () => {
      const node = cluster.node('n1');
      mkdirSync(node.directory);
      writeFileSync(resetFilePath(node.directory), request);
      await node.start();
      await node.stop();
      expect(existsSync(resetFilePath(node.directory))).to.equal(true);
      await node.start({ nodes: [{ id: 'n1', address: node.address }] });
      await advance(3_000);
      expect((await cluster.request('n1', { op: 'auth', user: 'rescue', password: 'rescue' })).ok).to.equal(
        true,
      );
    });
  }),
);
