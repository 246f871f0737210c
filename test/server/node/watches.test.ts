import { expect } from 'chai';
import { LineClient, type Reply } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const WATCHERS = 300;

describe(
  'watches in a cluster',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ stage: 6 });
    let leader: string;
    const clients: LineClient[] = [];

    async function connect(id: string): Promise<LineClient> {
      const client = await LineClient.connect(cluster.address(id));
      clients.push(client);
      return client;
    }

    const others = () => cluster.ids.filter(id => id !== leader);

    /** Sets a key at a node, and returns its revision. */
    async function set(id: string, key: string, value: string): Promise<number> {
      const reply = await cluster.set(id, key, value);
      expect(reply, JSON.stringify(reply)).to.include({ ok: true });
      return reply.mod;
    }

    /** Every event that a client receives up to a revision. */
    async function eventsUpTo(client: LineClient, rev: number): Promise<Reply[]> {
      const pushes: Reply[] = [];
      while ((pushes.at(-1)?.rev ?? 0) < rev) {
        const push = await client.readReply();
        if (push.events !== undefined) pushes.push(push);
      }
      return pushes;
    }

    beforeEach(async () => {
      leader = await cluster.leader();
    });
    afterEach(() => Promise.all(clients.splice(0).map(client => client.close())));

    slow.it(
      'watches on all nodes deliver the same events, even if a follower has not yet applied the start revision',
      async () => {
        const watchers = await Promise.all(cluster.ids.map(connect));
        const first = await set(leader, '/a', '0');
        for (const watcher of watchers) {
          expect(await watcher.request({ op: 'watch', prefix: '/a', from: first + 1 })).to.include({
            ok: true,
          });
        }
        let last = first;
        for (let n = 1; n <= 50; n += 1) last = await set(cluster.ids[n % 3] ?? '', '/a', String(n));
        const received = await Promise.all(watchers.map(watcher => eventsUpTo(watcher, last)));
        for (const pushes of received) {
          expect(pushes.map(({ rev }) => rev)).to.deep.equal(
            Array.from({ length: 50 }, (_, n) => first + 1 + n),
          );
          expect(pushes).to.deep.equal(received[0]);
        }
      },
    );

    long.it(
      'a watch resumes at another node without a gap or a repetition when the leader is killed',
      async () => {
        const first = await set(leader, '/a', 'first');
        const watcher = await connect(leader);
        await watcher.request({ op: 'watch', prefix: '/a', from: first });
        for (let n = 0; n < 20; n += 1) await set(leader, `/a/${n}`, '');
        const received = await eventsUpTo(watcher, first + 5);
        const rest = others();
        const writer = cluster.client(rest);
        const writeLoop = (async () => {
          let last = 0;
          for (let n = 20; n < 40; n += 1) last = (await writer.set(`/a/${n}`, '')).mod;
          return last;
        })();
        cluster.node(leader).kill();
        await cluster.leader(...rest); // the election may take longer than a watch request waits
        const resumed = await connect(rest[0] ?? '');
        const from = (received.at(-1)?.rev ?? 0) + 1;
        expect(await resumed.request({ op: 'watch', prefix: '/a', from })).to.include({ ok: true });
        received.push(...(await eventsUpTo(resumed, await writeLoop)));
        const revs = received.map(({ rev }) => rev ?? 0);
        expect(revs).to.deep.equal(Array.from({ length: revs.length }, (_, n) => first + n));
        expect(
          received.flatMap(({ events }) => events).filter(({ version }) => version === 1).length,
        ).to.be.at.least(41);
      },
    );

    long.it('after a restart of the whole cluster, a watch can start at an earlier revision', async () => {
      const first = await set(leader, '/a', 'one');
      const last = await set(leader, '/a', 'two');
      for (const id of cluster.ids) cluster.node(id).kill();
      await Promise.all(cluster.ids.map(id => cluster.node(id).restart()));
      leader = await cluster.leader();
      for (const id of cluster.ids) {
        const watcher = await connect(id);
        expect(await watcher.request({ op: 'watch', key: '/a', from: first })).to.include({
          ok: true,
        });
        const values = (await eventsUpTo(watcher, last)).map(({ events }) => events[0].value);
        expect(values).to.deep.equal(['one', 'two']);
      }
    });

    long.it('a cluster watch reports the current leader and each leader change', async () => {
      const [id = ''] = others();
      const watcher = await connect(id);
      await watcher.request({ op: 'watch', cluster: true });
      const [now, members] = (await watcher.readReply()).events;
      expect(now).to.include({ type: 'leader', id: leader, address: cluster.address(leader) });
      expect(members.members.map((member: Reply) => member.id)).to.deep.equal(cluster.ids);
      cluster.node(leader).kill();
      let event = now;
      while (event.id === leader || event.id === null)
        [event] = (await watcher.readReply()).events ?? [event];
      expect(event).to.include({ type: 'leader' });
      expect(event.id).to.be.oneOf(others());
      expect(event.term).to.be.greaterThan(now.term);
    });

    long.it(`a node serves ${WATCHERS} watches of one prefix, and accepts writes meanwhile`, async () => {
      const [id = ''] = others();
      const watchers: LineClient[] = [];
      while (watchers.length < WATCHERS) {
        watchers.push(...(await Promise.all(Array.from({ length: 100 }, () => connect(id)))));
      }
      for (const watcher of watchers) watcher.send({ op: 'watch', prefix: '/a/' });
      for (const watcher of watchers) expect((await watcher.readReply()).ok).to.equal(true);
      expect((await cluster.status(id)).watches).to.equal(WATCHERS);
      let last = 0;
      for (let n = 0; n < 20; n += 1) last = await set(id, `/a/${n}`, 'x'.repeat(100));
      const received = await Promise.all(watchers.map(watcher => eventsUpTo(watcher, last)));
      for (const pushes of received)
        expect(pushes.map(({ rev }) => rev)).to.deep.equal(received[0]?.map(({ rev }) => rev));
      expect(received[0]).to.have.length(20);
    });

    long.it(
      'a watch of a client that stops reading ends with SLOW_CONSUMER, and delays no other watch',
      async () => {
        const [id = ''] = others();
        const [nonReader, quick] = [await connect(id), await connect(id)];
        for (const watcher of [nonReader, quick]) await watcher.request({ op: 'watch', prefix: '/a' });
        nonReader.socket.pause();
        const first = await set(leader, '/a', '');
        const value = 'x'.repeat(400_000);
        const values = 100;
        let last = 0;
        for (let n = 0; n < values; n += 1) last = await set(leader, '/a', value);
        expect(await eventsUpTo(quick, last)).to.have.length(values + 1);
        await eventually('the stalled watch is closed', async () => (await cluster.status(id)).watches === 1);
        // Data that has reached the client's socket is still delivered, and then the watch ends.
        nonReader.socket.resume();
        const received: Reply[] = [];
        while (received.at(-1)?.closed === undefined) received.push(await nonReader.readReply());
        const { code, resume } = received.pop()?.closed ?? {};
        expect(code).to.equal('SLOW_CONSUMER');
        expect(received.map(({ rev }) => rev)).to.deep.equal(
          Array.from({ length: received.length }, (_, n) => first + n),
        );
        expect(resume).to.equal(first + received.length);
        expect(await nonReader.request({ op: 'get', key: '/a' })).to.include({ mod: last });
        expect(await nonReader.request({ op: 'watch', prefix: '/a', from: resume })).to.include({
          ok: true,
          watch: 2,
        });
        expect(await eventsUpTo(nonReader, last)).to.have.length(last - resume + 1);
      },
    );

    it('a node that stops cancels its watches with the revision at which to resume', async () => {
      const [id = ''] = others();
      const watcher = await connect(id);
      await watcher.request({ op: 'watch', prefix: '/a' });
      const rev = await set(id, '/a', '');
      await eventsUpTo(watcher, rev);
      await cluster.node(id).stop();
      const lines = (await watcher.readUntilClosed()).map(line => JSON.parse(line));
      expect(lines.at(-1)?.closed).to.include({ code: 'SHUTTING_DOWN', resume: rev + 1 });
    });

    long.it(
      'a watch that starts before the window retained by --history-revisions gets COMPACTED',
      async () => {
        await cluster.close();
        leader = await cluster.bootstrap({
          stage: 6,
          nodes: 1,
          history: { revisions: 5, characters: 1_000_000 },
        });
        let last = 0;
        for (let n = 0; n < 20; n += 1) last = await set(leader, '/a', String(n));
        const watcher = await connect(leader);
        const { error } = await watcher.request({ op: 'watch', key: '/a', from: last - 5 });
        expect(error).to.include({ code: 'COMPACTED', compacted: last - 5, definite: true, retry: false });
        expect(await watcher.request({ op: 'watch', key: '/a', from: last - 4 })).to.include({ ok: true });
        expect(await eventsUpTo(watcher, last)).to.have.length(5);
      },
    );
  }),
);
