import { expect } from 'chai';
import { LineClient } from '../../../../tools/shared/line-client.ts';
import { logIn, PASSWORD } from '../../../shared/features.ts';
import { long, slow } from '../../../shared/long.ts';
import { advance, now, simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { withThresholds } from '../../../shared/thresholds.ts';

const TTL_SECONDS = 10;
/** A renewal that takes less than this has not waited for others. */
const PROMPT_MS = 10;

describe(
  'the renewals of a fleet',
  simulated(() => {
    withThresholds({ fleetConnections: 1 });
    const cluster = TestCluster.forEachTest({ stage: 8 });
    const connections: LineClient[] = [];
    let leader: string;
    let follower: string;

    beforeEach(async () => {
      [leader = '', follower = ''] = await cluster.idsFromLeader();
    });
    afterEach(() => Promise.all(connections.splice(0).map(connection => connection.close())));

    /** A connection to the follower with a lease that is open. */
    async function holder(user?: string) {
      const connection = await LineClient.connect(cluster.address(follower));
      connections.push(connection);
      if (user !== undefined) await connection.request({ op: 'auth', user, password: PASSWORD });
      const { lease } = await connection.request({ op: 'grant', ttl: TTL_SECONDS });
      const renew = async (id: number = lease) => {
        const sentAt = now();
        const reply = await connection.request({ id: 1, op: 'renew', lease: id });
        return { reply, ms: now() - sentAt };
      };
      await renew();
      return { connection, lease, renew };
    }

    async function fleetOf(...users: (string | undefined)[]) {
      const fleet = await Promise.all(users.map(holder));
      await advance(500);
      return fleet;
    }

    /** Lets the holders renew 1 ms apart. */
    function renewAll(fleet: readonly Awaited<ReturnType<typeof holder>>[]) {
      return Promise.all(fleet.map(({ renew }, index) => advance(index).then(() => renew())));
    }

    const lastIndex = async (): Promise<number> => (await cluster.status(leader)).log.last;

    slow.it(
      'the renewals of different connections wait for each other, and each gets its own reply',
      async () => {
        const fleet = await fleetOf(...new Array(10).fill(undefined));
        const results = await renewAll(fleet);
        expect(results.map(({ reply }) => reply)).to.deep.equal(
          fleet.map(({ lease }) => ({ id: 1, ok: true, rev: 0, lease, ttl: TTL_SECONDS })),
        );
        expect(
          results.filter(({ ms }) => ms > PROMPT_MS),
          'those that waited',
        ).to.have.length.above(5);
      },
    );

    slow.it(
      'neither a lone caller waits, nor a connection that renews as soon as it has its reply',
      async () => {
        const [caller, other] = await fleetOf(undefined, undefined);
        expect((await caller?.renew())?.ms, 'alone').to.be.below(PROMPT_MS);
        const waiting = other?.renew();
        await advance(1);
        expect((await caller?.renew())?.ms, 'beside another').to.be.below(PROMPT_MS);
        await waiting;
      },
    );

    slow.it('the renewal of a lease that is about to expire does not wait', async () => {
      const [late, other] = await fleetOf(undefined, undefined);
      await advance(4_000);
      await other?.renew();
      await advance(5_000);
      await other?.renew();
      const { reply, ms } = (await late?.renew()) ?? {};
      expect(reply).to.include({ ok: true });
      expect(ms).to.be.below(PROMPT_MS);
    });

    slow.it('a renewal without an id stays between the writes before and after it', async () => {
      const [own, other] = await fleetOf(undefined, undefined);
      const { connection, lease } = own ?? expect.fail();
      await other?.renew();
      connection.send({ op: 'renew', lease }, { op: 'revoke', lease }, { op: 'renew', lease });
      const replies = await connection.readReplies(3);
      expect(replies.map(({ error }) => error?.code)).to.deep.equal([
        undefined,
        undefined,
        'LEASE_NOT_FOUND',
      ]);
    });

    slow.it('a forbidden or foreign lease gets its own error, and fails no other renewal', async () => {
      const root = await logIn(cluster, { write: ['/app/'] });
      const fleet = await fleetOf('root', 'app', 'app', 'app', 'app', 'root', 'root');
      const [first, forbidden, foreign, ...others] = fleet;
      await root.set('/other/key', '', { lease: forbidden?.lease });
      await first?.renew();
      const results = await Promise.all([
        forbidden?.renew(),
        foreign?.renew(first?.lease),
        ...others.map(({ renew }) => renew()),
      ]);
      expect(results.map(result => result?.reply.error?.code ?? 'ok')).to.deep.equal([
        'DENIED',
        'LEASE_NOT_FOUND',
        'ok',
        'ok',
        'ok',
        'ok',
      ]);
    });

    slow.it('a new lease does not take the other renewals of its batch through the log', async () => {
      const [first, ...fleet] = await fleetOf(undefined, undefined, undefined, undefined);
      const { lease } = await cluster.request(follower, { op: 'grant', ttl: TTL_SECONDS });
      await advance(100);
      await first?.renew();
      await Promise.all(fleet.map(({ renew }, index) => renew(index === 0 ? lease : undefined)));
      const { out } = await cluster.run('log', '--data', cluster.node(leader).directory, '--json');
      expect(out.split('\n').findLast(line => line.includes('"renew"'))).to.include(`"lease":${lease}`);
    });

    slow.it('a renewal needs no entry although other writes are in flight', async () => {
      const [own] = await fleetOf(undefined);
      for (const id of cluster.ids) cluster.delay(id, 20);
      const before = await lastIndex();
      const write = cluster.set(leader, '/key', 'value');
      const [renewed] = await Promise.all([cluster.client([leader]).renew(own?.lease), write]);
      expect(renewed).to.include({ ttl: TTL_SECONDS });
      expect((await lastIndex()) - before, 'new entries').to.equal(1);
    });

    long.it(
      'the leader extends the windows of each user with one entry, and a dead holder still expires on time',
      async () => {
        const root = await logIn(cluster, { write: ['/app/'] });
        const fleet = await fleetOf('app', 'app', 'app', 'root', 'root', 'root');
        const commit = async (): Promise<number> => (await root.status()).commit;
        let sentAt = 0;
        const renewFor = async (seconds: number) => {
          for (let elapsed = 0; elapsed < seconds; elapsed += 2) {
            await advance(2_000);
            sentAt = now();
            for (const { reply } of await renewAll(fleet)) expect(reply).to.include({ ok: true });
          }
        };
        await renewFor(10);
        const before = await commit();
        await renewFor(16);
        expect((await commit()) - before, 'new entries').to.equal(2);
        while (!(await root.leases().next()).done) await advance(50);
        expect(now() - sentAt - TTL_SECONDS * 1_000).to.be.within(0, 600);
      },
    );
  }),
);
