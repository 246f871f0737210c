import { expect } from 'chai';
import { LineClient } from '../../../../tools/shared/line-client.ts';
import { FaultyCluster } from '../../../shared/faulty-cluster.ts';
import { slow } from '../../../shared/long.ts';
import { advance, now, simulated, simulation } from '../../../shared/simulated.ts';
import { ANY_PORT } from '../../../shared/test-cluster.ts';
import { WatchStream } from '../../api/etcd/watch-stream.ts';

describe(
  'a node that cannot prove that it is current',
  simulated(() => {
    const nodes = FaultyCluster.forEachTest();
    const { cluster } = nodes;

    async function watchAt(id: string, fields = {}) {
      const connection = await LineClient.connect(cluster.address(id));
      const reply = await connection.request({ op: 'watch', prefix: '/app/', ...fields });
      return { connection, reply };
    }

    async function behindIn(id: string) {
      const replies = await Promise.all(['ping', 'hello', 'status'].map(op => cluster.request(id, { op })));
      return replies.map(({ behind }) => behind);
    }

    it('a node says that it is behind while that lasts, and ends no watch', async () => {
      await nodes.bootstrap();
      const { connection } = await watchAt('n3');
      await nodes.fillDisk('n3');
      const { rev } = await cluster.set('n1', '/app/flag', 'on');
      const committedAt = now();
      expect(await connection.readReply()).to.include({ progress: true, behind: true });
      expect(now() - committedAt).to.be.within(1_500, 3_200);
      expect(await behindIn('n3')).to.deep.equal([true, true, true]);
      expect(await connection.request({ op: 'progress' })).to.include({ behind: true });
      expect(await behindIn('n2')).to.deep.equal([undefined, undefined, undefined]);

      nodes.repair();
      expect(await connection.readReply(), 'the missed change comes first').to.have.nested.property(
        'events.0.value',
        'on',
      );
      expect(await connection.readReply()).to.deep.equal({ watch: 1, rev, progress: true });
      expect(await behindIn('n3')).to.deep.equal([undefined, undefined, undefined]);
      await connection.close();
    });

    slow.it('the first watch of a node learns from its reply whether the node is behind', async () => {
      await nodes.bootstrap();
      await nodes.fillDisk('n3');
      await advance(10_000);
      const [broken, healthy] = [await watchAt('n3', { from: 1 }), await watchAt('n2', { from: 1 })];
      expect(broken.reply).to.include({ ok: true, behind: true });
      expect(healthy.reply).to.have.all.keys('ok', 'rev', 'watch');
      await Promise.all([broken.connection.close(), healthy.connection.close()]);
    });

    slow.it('the first watch of a healthy node waits only for one read', async () => {
      await nodes.bootstrap();
      for (let count = 0; count < 3; count += 1) {
        await advance(10_017); // until the last proof has expired, and at another point between two sweeps
        const startedAt = now();
        const { connection } = await watchAt('n3', { from: 1 });
        expect(now() - startedAt).to.be.below(10);
        await connection.close();
      }
    });

    slow.it('a healthy node is not behind while a watch waits for a future revision', async () => {
      await nodes.bootstrap();
      const prober = await cluster.connect(cluster.address('n3'));
      for (const id of ['n1', 'n2']) simulation().network.delay(id, 'n3', 200);
      await advance(10_000);
      const watching = watchAt('n3', { from: 2 });
      for (let count = 0; count < 20; count += 1) {
        await advance(25);
        expect(await prober.request({ op: 'ping' })).not.to.have.property('behind');
      }
      await cluster.set('n1', '/app/flag', 'on');
      await (await watching).connection.close();
    });

    slow.it('a node without watchers finds that it is behind when a watch waits for a revision', async () => {
      await nodes.bootstrap();
      await nodes.cutOff('n3');
      const { rev } = await cluster.set('n1', '/app/flag', 'on');
      await advance(4_000);
      expect(await behindIn('n3')).to.deep.equal([undefined, undefined, undefined]);
      const watching = watchAt('n3', { from: Number(rev) + 1 });
      await advance(900);
      expect(await behindIn('n3')).to.deep.equal([true, true, true]);
      nodes.repair();
      await (await watching).connection.close();
    });

    slow.it('a proof from just before the fault does not hide it from a watch that waits', async () => {
      await nodes.bootstrap();
      await cluster.request('n3', { op: 'get', key: '/app/flag' });
      await nodes.fillDisk('n3');
      const { rev } = await cluster.set('n1', '/app/flag', 'on');
      const watching = watchAt('n3', { from: Number(rev) + 1, timeout: 20_000 });
      await advance(3_200);
      expect(await behindIn('n3')).to.deep.equal([true, true, true]);
      nodes.repair();
      await (await watching).connection.close();
    });

    slow.it(
      'a watch with a short timeout is accepted in time, and is not told that the node is current',
      async () => {
        await nodes.bootstrap();
        await nodes.cutOff('n3');
        await advance(10_000);
        const { connection, reply } = await watchAt('n3', { from: 1, timeout: 200 });
        expect(reply).to.include({ ok: true, behind: true });
        await connection.close();
      },
    );

    slow.it(
      'a slow read proves that a node was current when the read started, not when it ended',
      async () => {
        await nodes.bootstrap();
        const { network } = simulation();
        for (const id of ['n1', 'n2']) network.delay(id, 'n3', 1_500);
        const { connection } = await watchAt('n3');
        await advance(10_000);
        expect(await behindIn('n3'), 'with slow reads').to.deep.equal([undefined, undefined, undefined]);
        const read = cluster.request('n3', { op: 'get', key: '/app/flag' });
        await advance(50);
        // The leader's answer is on its way, and is the last that arrives.
        for (const id of ['n1', 'n2']) network.cut(id, 'n3');
        expect(await read).to.include({ ok: true });
        await advance(1_700);
        expect(await behindIn('n3'), 'after the cut').to.deep.equal([true, true, true]);
        for (const id of ['n1', 'n2']) network.delay(id, 'n3', 0);
        await connection.close();
      },
    );

    slow.it('a node that keeps pausing reports within 5 s that it is behind', async () => {
      await nodes.bootstrap();
      const { connection } = await watchAt('n3');
      await nodes.cutOff('n3');
      for (let count = 0; count < 5; count += 1) {
        cluster.node('n3').pause();
        await advance(900);
        cluster.node('n3').resume();
        await advance(50);
      }
      expect(await connection.request({ op: 'ping' })).to.include({ behind: true });
      await connection.close();
    });

    slow.it('status and the metrics name the node, also after its watchers have left', async () => {
      await nodes.bootstrap(3, { http: ANY_PORT });
      const { connection } = await watchAt('n3');
      await nodes.fillDisk('n3');
      await connection.readReply();
      await connection.close();
      await advance(10_000);
      expect((await cluster.run('status')).out).to.include('n3 is behind');
      nodes.repair();
      await advance(5_000);
      expect((await cluster.run('status')).out).to.include('All is well');
    });

    slow.it('a node reads once a second while it has watchers, and not at all without', async () => {
      await nodes.bootstrap();
      let reads = 0;
      cluster.node('n3').running?.inspector?.onSend((_to, { type }) => {
        if (type === 'read-index') reads += 1;
      });
      await advance(10_000);
      expect(reads, 'before the watch').to.equal(0);
      const { connection } = await watchAt('n3');
      await advance(10_000);
      expect(reads).to.be.within(9, 12);
      await connection.close();
      await advance(200);
      reads = 0;
      await advance(10_000);
      expect(reads, 'after the watch').to.equal(0);
    });

    slow.it('an etcd watch ends within 10 s if it requires a leader, and otherwise goes on', async () => {
      await nodes.bootstrap(3, { etcd: ANY_PORT });
      const address = cluster.etcdAddress('n3');
      const strict = new WatchStream(address, undefined, { hasleader: 'true' });
      const lenient = new WatchStream(address);
      for (const stream of [strict, lenient]) {
        stream.create({ key: '/app/flag' });
        await stream.next();
      }
      await nodes.fillDisk('n3');
      await cluster.set('n1', '/app/flag', 'on');
      const committedAt = now();
      const noLeader = { code: 14, details: 'etcdserver: no leader' };
      expect(await strict.ending()).to.include(noLeader);
      expect(now() - committedAt).to.be.within(4_000, 10_000);
      expect(await new WatchStream(address, undefined, { hasleader: 'true' }).ending()).to.include(noLeader);
      nodes.repair();
      expect((await lenient.next()).events).to.have.length(1);
    });
  }),
);
