import { Client, credentials, Metadata } from '@grpc/grpc-js';
import { expect } from 'chai';
import { Etcd3 } from 'etcd3';
import { eventually } from '../../../shared/cluster.ts';
import { long } from '../../../shared/long.ts';
import { connectWithLongTimeout } from '../../../shared/patient-client.ts';
import { ProcessCluster } from '../../../shared/process-cluster.ts';

const IDS = ['n1', 'n2', 'n3'];

describe('watches of etcd clients when nodes fail', function () {
  this.timeout(120_000);
  const fixture = ProcessCluster.withoutReset({ hasEtcd: true, hasFailover: true });

  long.it('a watch continues at another node, and gets each change once', async () => {
    const etcd = new Etcd3({ hosts: IDS.map(id => fixture.etcdAddress(id)) });
    const writer = connectWithLongTimeout(fixture.cluster.addresses);
    try {
      const events: string[] = [];
      const watcher = await etcd.watch().prefix('/w/').create();
      watcher.on('put', ({ key, mod_revision }) => events.push(`${mod_revision} ${key}`));
      for (const id of IDS) {
        let lastRev = 0;
        for (let count = 0; count < 20; count += 1) lastRev = (await writer.set(`/w/${count}`, id)).mod;
        // `etcd3` skips the revisions that it has missed if it is disconnected again before they are replayed.
        await eventually('the watch has caught up', () => events.includes(`${lastRev} /w/19`));
        await fixture.cluster.node(id).kill();
        for (let count = 0; count < 20; count += 1) await writer.set(`/w/${count}`, `without ${id}`);
        await fixture.cluster.node(id).start();
        await fixture.leader();
      }
      const { changes } = await fixture.request('n1', { op: 'changes', prefix: '/w/' });
      const summaries = changes.map(({ rev, key }: { rev: number; key: string }) => `${rev} ${key}`);
      await eventually('the last change arrives', () => events.includes(summaries.at(-1)));
      expect(events).to.deep.equal(summaries);
      await watcher.cancel(); // otherwise it would retry forever
    } finally {
      etcd.close();
      await writer.close();
    }
  });

  long.it(
    'without a leader, a require-leader stream is closed, and other streams can still create watches',
    async () => {
      const client = new Client(fixture.etcdAddress('n1'), credentials.createInsecure());
      const bytes = (buffer: Buffer) => buffer;
      const open = (metadata: Metadata) =>
        client.makeBidiStreamRequest('/etcdserverpb.Watch/Watch', bytes, bytes, metadata);
      const needsLeader = new Metadata();
      needsLeader.set('hasleader', 'true');
      const [strict, lenient] = [open(needsLeader), open(new Metadata())];
      const streamError = new Promise(resolve => strict.on('error', resolve));
      lenient.on('error', () => {});
      /** Creates a watch of the key "a", and resolves with the reply. */
      const watch = (stream: typeof strict) => {
        const reply = new Promise<Buffer>(resolve => stream.once('data', resolve));
        stream.write(Buffer.of(0x0a, 3, 0x0a, 1, 0x61));
        return reply;
      };
      await Promise.all([watch(strict), watch(lenient)]);
      await Promise.all(['n2', 'n3'].map(id => fixture.cluster.node(id).kill()));
      expect(await streamError).to.include({ code: 14, details: 'etcdserver: no leader' });
      const created = Buffer.of(0x10, 1, 0x18, 1); // the watch 1 is created
      expect((await watch(lenient)).includes(created)).to.equal(true);
      lenient.cancel();

      // Further calls that require a leader are rejected at once, while others wait for an election.
      const rejected: string[] = [];
      const read = (name: string, metadata: Metadata) =>
        new Promise<void>(resolve => {
          const done = (error: unknown) => {
            expect(error).to.include({ code: 14, details: 'etcdserver: no leader' });
            rejected.push(name);
            resolve();
          };
          client.makeUnaryRequest(
            '/etcdserverpb.KV/Range',
            bytes,
            bytes,
            Buffer.of(0x0a, 1, 0x61),
            metadata,
            done,
          );
        });
      await Promise.all([read('lenient', new Metadata()), read('strict', needsLeader)]);
      expect(rejected).to.deep.equal(['strict', 'lenient']);
      client.close();
    },
  );
});
