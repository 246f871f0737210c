import { cpSync } from 'node:fs';
import { expect } from 'chai';
import { DataDirectory } from '../../../server/disk/data-directory.ts';
import { REAL_FILE_SYSTEM } from '../../../server/disk/file-system.ts';
import { MIN_SERVING_LEVEL } from '../../../src/wire/feature-levels.ts';
import { freeAddresses } from '../../../tools/shared/free-ports.ts';
import { clientAs, logIn, recordingOf, startFromOldState } from '../../shared/features.ts';
import { slow } from '../../shared/long.ts';
import { runInProcess } from '../../shared/program.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { allowWarnings } from '../../shared/warnings.ts';
import { identityOf } from './scripted-peer.ts';

const SET_POLICY = { op: 'set-policy', prefix: '/app/', partial: true };

describe(
  'the lowest feature level at which a cluster serves',
  simulated(() => {
    allowWarnings();
    const cluster = TestCluster.forEachTest();

    /** Three members, of which n3 never starts. */
    async function chooseMembers() {
      const members = (await freeAddresses(3)).map((address, index) => ({ id: `n${index + 1}`, address }));
      for (const { id, address } of members.slice(0, 2)) cluster.node(id).address = address;
      return members;
    }

    slow.it(
      'a cluster that is restored on two of three nodes takes policies, and protects leased keys',
      async () => {
        const list = (await chooseMembers()).map(({ id, address }) => `${id}=${address}`).join();
        for (const id of ['n1', 'n2']) {
          const flags = ['--id', id, '--data', cluster.node(id).directory, '--nodes', list];
          const restored = await runInProcess(['restore', recordingOf('0.1.0', 'backup.ndjson'), ...flags]);
          expect(restored.status, restored.err).to.equal(0);
          await cluster.start(id);
        }
        expect(await cluster.run('policy', 'set', '/app/', '--keep-versions', '3')).to.include({ status: 0 });

        // A lease from before access control has no owner.
        const admin = cluster.client();
        const { lease } = await admin.grant(600);
        await admin.set('/admin/flag', 'on', { lease });
        const root = await logIn(cluster, { write: ['/app/'] });
        await failureOf(clientAs(cluster, 'app').revoke(lease));
        expect(await root.get('/admin/flag')).to.include({ value: 'on' });
      },
    );

    slow.it('a new cluster accepts any write as its first, although a founder is missing', async () => {
      const nodes = Object.fromEntries((await chooseMembers()).map(({ id, address }) => [id, address]));
      for (const id of ['n1', 'n2']) await cluster.start(id);
      expect(await cluster.request('n1', { op: 'init', nodes, force: true })).to.include({ ok: true });
      expect(await cluster.request('n1', SET_POLICY)).to.include({ ok: true });
    });

    slow.it(
      'the first write to old data waits until the level has risen, although a lower level is held',
      async () => {
        const node = cluster.node('n1');
        cpSync(recordingOf('0.2.0', 'data'), node.directory, { recursive: true });
        new DataDirectory(REAL_FILE_SYSTEM, node.directory).updateIdentity({ hold: { level: 3, since: 1 } });
        await cluster.start('n1', { holdsLevel: true });
        expect(await cluster.request('n1', SET_POLICY)).to.include({ ok: true });
        expect(await cluster.status('n1'))
          .to.include({ level: MIN_SERVING_LEVEL })
          .and.not.have.property('hold');
        await advance(200);
        expect(identityOf(node)).to.include({ level: MIN_SERVING_LEVEL }).and.not.have.property('hold');
      },
    );

    slow.it('a restore writes the level before any node has started', async () => {
      const { directory } = cluster.node('n1');
      const backup = recordingOf('0.1.0', 'backup.ndjson');
      await runInProcess(['restore', backup, '--data', directory, '--nodes', 'n1=127.0.0.1:7001']);
      expect(identityOf(cluster.node('n1'))?.level).to.be.at.least(MIN_SERVING_LEVEL);
    });

    slow.it('a backup keeps the level of its cluster, whatever it holds', async () => {
      await startFromOldState(cluster, 1);
      const { out } = await cluster.run('backup', '-');
      const [header, state] = out.split('\n', 2).map(line => JSON.parse(line.slice(line.indexOf('{'))));
      expect({ format: header.format, level: state.level }).to.deep.equal({
        format: MIN_SERVING_LEVEL,
        level: MIN_SERVING_LEVEL,
      });
    });
  }),
);
