import { readFileSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { expect } from 'chai';
import { Etcd3 } from 'etcd3';
import { type Client, type ClientError, connect } from '../../../../client/client.ts';
import { LineClient } from '../../../../tools/shared/line-client.ts';
import { eventually } from '../../../shared/cluster.ts';
import { backUpAndRestore, clientAs, logIn, startWithLegacySchema } from '../../../shared/features.ts';
import { long, slow } from '../../../shared/long.ts';
import { failureOf } from '../../../shared/scripted-server.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { skip } from '../../../shared/skip.ts';
import { ANY_PORT, TestCluster } from '../../../shared/test-cluster.ts';

const SCHEMA = { properties: { size: { type: 'integer', minimum: 0, maximum: 500 } } };
const set = (key: string, value: string) => ({ op: 'set', key, value }) as const;

describe(
  'the enforcement of schemas in a cluster',
  simulated(() => {
    const cluster = TestCluster.forSuite();
    let follower = '';
    let client: Client;

    beforeEach(async () => {
      [, follower = ''] = await cluster.idsFromLeader();
      client = cluster.client([follower]);
      await client.setPolicy('/p/', { schema: SCHEMA });
      await client.set('/p/size', '499');
    });

    slow.it(
      'a transaction is rejected as a whole, but only if it executes the violating operation',
      async () => {
        const branches = {
          then: [set('/p/other', '1')],
          else: [set('/p/other', '2'), set('/p/size', '501')],
        };
        expect(await client.txn({ if: { key: '/p/size', exists: true }, ...branches })).to.include({
          succeeded: true,
        });
        const error = await failureOf<ClientError>(
          client.txn({ if: { key: '/p/size', absent: true }, ...branches }),
        );
        expect(error.failure).to.include({ rule: 'maximum', index: 1 });
        expect((await client.get('/p/other')).value).to.equal('1');
      },
    );

    long.it('a transaction with many violations of long keys is logged without growing', async () => {
      await client.setPolicy('/closed/', { schema: { additionalProperties: false } });
      const sets = Array.from({ length: 120 }, (_, index) =>
        set(`/closed/${'\udcff'.repeat(1_000)}${index}`, ''),
      );
      const before = (await cluster.status(follower)).log.bytes;
      const write = { op: 'txn', then: sets };
      expect((await cluster.request(follower, write)).error).to.include({
        rule: 'additionalProperties',
        index: 0,
      });
      expect((await cluster.status(follower)).log.bytes - before).to.be.closeTo(
        JSON.stringify(write).length,
        10_000,
      );
    });

    long.it('concurrent increments stop exactly at the maximum', async () => {
      await client.set('/p/size', '490');
      const outcomes = await Promise.allSettled(Array.from({ length: 30 }, () => client.add('/p/size')));
      expect(outcomes.filter(({ status }) => status === 'fulfilled')).to.have.length(10);
      expect((await client.get('/p/size')).value).to.equal('500');
    });

    long.it('a write that is pipelined behind a policy change meets the new policy', async () => {
      const lines = await LineClient.connect(cluster.address(await cluster.leader()));
      const write = { ...set('/q/size', 'x') };
      const policy = { prefix: '/q/' };
      lines.send(
        write,
        { op: 'set-policy', ...policy, schema: SCHEMA },
        write,
        { op: 'remove-policy', ...policy },
        write,
      );
      const replies = await lines.readReplies(5);
      await lines.close();
      expect(replies.map(({ ok }) => ok)).to.deep.equal([true, true, false, true, true]);
      // The reply lists the violations after the change, and the policy may be gone again by then.
      expect(replies[1]).to.have.property('violations');
    });

    long.it(
      'the retry of an applied write gets its result, even if a new schema would reject it',
      async () => {
        const { session } = await client.request('session', {});
        const write = { ...set('/r/size', 'x'), session, seq: 1 };
        const { mod } = await cluster.request(follower, write);
        const { violations } = await cluster.request(follower, {
          op: 'set-policy',
          prefix: '/r/',
          schema: SCHEMA,
        });
        expect(violations).to.deep.equal([
          { key: '/r/size', prefix: '/r/', rule: 'type', reason: 'must be integer' },
        ]);
        expect(await cluster.request(follower, write)).to.include({ ok: true, mod });
      },
    );
  }),
);

describe(
  'schemas with the other features',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let admin: Client;
    beforeEach(() => {
      admin = cluster.client();
    });

    long.it('setting a schema reports all existing violations, also in a namespace', async () => {
      const app = admin.namespace('/app/');
      await Promise.all(
        Array.from({ length: 250 }, (_, index) => app.set(`limits/${index}`, index === 7 ? '1' : 'x')),
      );
      const schema = { additionalProperties: { type: 'integer' } };
      const { violations = [] } = await app.setPolicy('limits/', { schema });
      expect(violations).to.have.length(249);
      expect(violations[0]).to.include({ key: '/limits/0', prefix: '/limits/' });
      expect(await app.validate('limits/')).to.deep.equal(violations);
      expect(await app.validate({ key: 'limits/new', value: '1' })).to.deep.equal([]);
    });

    it('a schema that cannot be enforced leaves the policy unchanged', async () => {
      const file = cluster.write('schema.json', '\ufeff{"requird":["size"],\r\n"type":7}\r\n');
      const { status, err } = await cluster.run(
        'policy',
        'set',
        '/p/',
        '--keep-versions',
        '5',
        '--schema',
        file,
      );
      expect([status, err.match(/line \d/g)]).to.deep.equal([2, ['line 1', 'line 2']]);
      expect(await admin.policies()).to.deep.equal([]);
    });

    long.it('a schema survives a restore, and a user can validate only what the user may read', async () => {
      await admin.setPolicy('/p/', { schema: SCHEMA });
      await backUpAndRestore(cluster);
      admin = await logIn(cluster, { write: ['/p/other'] });
      const app = clientAs(cluster, 'app');
      expect((await failureOf<ClientError>(app.set('/p/size', 'x'))).code).to.equal('DENIED');
      expect((await failureOf<ClientError>(app.validate('/p/'))).code).to.equal('DENIED');
      expect((await failureOf<ClientError>(app.setPolicy('/p/', { schema: {} }))).code).to.equal('DENIED');
      expect((await failureOf<ClientError>(admin.set('/p/size', 'x', { ttl: 600 }))).failure).to.include({
        rule: 'type',
      });
    });

    long.it('import and promote write nothing if any value is invalid', async () => {
      await admin.setPolicy('/p/', { schema: SCHEMA });
      const lines = Array.from({ length: 300 }, (_, index) => `a${index}: 1\n`);
      const file = cluster.write('app.yaml', `${lines.join('')}size: 5O\n`);
      expect(await cluster.run('import', file, '--prefix', '/s/')).to.include({ status: 0 });
      for (const [name = '', ...args] of [
        ['import', file, '--prefix', '/p/'],
        ['promote', '/s/', '/p/', '--dry-run'],
      ]) {
        const { status, err } = await cluster.run(name, ...args);
        expect([status, err.includes('/p/size must be integer')], err).to.deep.equal([2, true]);
      }
      expect((await admin.range('/p/', { to: '/p0' })).count).to.equal(0);
    });

    slow.it(
      'a user may read a prefix whose end is not text, in a transaction that is validated',
      async () => {
        await admin.setPolicy('/тип', { schema: SCHEMA });
        await logIn(cluster, { write: ['/тип'] });
        const write = { then: [{ op: 'range', key: '/тип', to: '/тир' }, set('/тип/size', '1')] };
        expect(await clientAs(cluster, 'app').request('txn', write)).to.include({ succeeded: true });
      },
    );

    slow.it('the value of the key that a prefix names is validated as its document', async () => {
      await admin.set('/app/config', '{"size":501}');
      const { violations } = await admin.setPolicy('/app/config/', { schema: SCHEMA });
      expect(violations?.map(({ key, reason }) => `${key} ${reason}`)).to.deep.equal([
        '/app/config at /size must be <= 500',
      ]);
      expect((await failureOf<ClientError>(admin.set('/app/config', '{"size":-1}'))).failure).to.include({
        rule: 'minimum',
      });
    });

    long.it('a schema from before the upgrade keeps its verdicts, until it is set again', async () => {
      const schema = { properties: { labels: { type: ['object', 'null'] } } };
      admin = await startWithLegacySchema(cluster, '/p/', schema);
      await admin.setPolicy('/p/', { keepVersions: 2 });
      const policyOf = async () => (await admin.policies()).find(({ prefix }) => prefix === '/p/');
      expect(await policyOf()).to.include({ legacySchema: true });
      expect((await failureOf<ClientError>(admin.set('/p/labels/a', 'x'))).failure).to.include({
        rule: 'type',
      });
      await admin.setPolicy('/p/', { schema });
      expect(await policyOf()).to.deep.equal({
        prefix: '/p/',
        keepVersions: 2,
        schema: JSON.stringify(schema),
      });
      await admin.set('/p/labels/a', 'x');
    });

    long.it('import stores a valid file in one revision, and nothing of an invalid one', async () => {
      const properties = {
        digest: { type: ['string', 'null'] },
        notes: { additionalProperties: { type: 'string' } },
        tag: { type: 'string' },
      };
      const schema = cluster.write(
        'schema.json',
        JSON.stringify({ required: ['a0', 'a299', 'limits'], properties, 'x-order': 1 }),
      );
      expect((await cluster.run('policy', 'set', '/p/app', '--schema', schema)).err).to.include(
        '"x-order" (line 1)',
      );
      const numbered = Array.from({ length: 300 }, (_, index) => `a${index}: 1`);
      const importLines = (...lines: string[]) =>
        cluster.run(
          'import',
          cluster.write('app.yaml', ['app:', ...numbered, ...lines].join('\n  ')),
          '--prefix',
          '/p',
        );
      const { rev } = await admin.ping();
      expect((await importLines('tag: null')).err).to.include('/p/app/tag must be string');
      expect((await importLines('tag: a')).err).to.include('/p/app/limits is required');
      expect(
        await importLines('limits: {}', 'digest:', 'other: {}', 'notes: {example.com/team: shop}'),
      ).to.include({ status: 0 });
      const values = await Promise.all(
        ['limits', 'digest', 'other', 'notes/example.com/team'].map(path => admin.get(`/p/app/${path}`)),
      );
      expect(values.map(({ value }) => value)).to.deep.equal([null, null, null, 'shop']);
      expect(values[0]?.rev).to.equal(rev + 1);
    });

    long.it('move and promote are judged by what they remove too', async () => {
      await admin.setPolicy('/p/', { schema: { oneOf: [{ required: ['a'] }, { required: ['b'] }] } });
      await admin.set('/p/a', '1');
      await admin.set('/s/a', '2');
      expect((await cluster.run('move', '/p/a', '/p/c')).err).to.include('/p/ must match exactly one schema');
      expect(await cluster.run('move', '/p/a', '/p/b')).to.include({ status: 0 });
      expect(await cluster.run('promote', '/s/', '/p/', '--dry-run')).to.include({ status: 2 });
      expect(await cluster.run('promote', '/s/', '/p/', '--prune')).to.include({ status: 0 });
    });

    long.it('a rule that spans keys is reported when it is set, and enforced after a restore', async () => {
      await admin.set('/p/db/host', 'a');
      const { violations } = await admin.setPolicy('/p/', {
        schema: { properties: { db: { required: ['host', 'port'] } } },
      });
      expect(violations).to.deep.equal([
        { key: '/p/db/port', prefix: '/p/', rule: 'required', reason: 'is required' },
      ]);
      await admin.set('/p/db/port', '1');
      admin = await backUpAndRestore(cluster);
      expect((await failureOf<ClientError>(admin.remove('/p/db/host'))).failure).to.include({
        rule: 'required',
      });
    });

    slow.it('edit keeps the text that was rejected', async function () {
      if (process.platform === 'win32') skip(this, 'the editor is a shell command');
      await admin.setPolicy('/p/', { schema: SCHEMA });
      cluster.env.VISUAL = 'echo 5O >';
      const { status, err } = await cluster.run('edit', '/p/size');
      const [, file = ''] = /saved in (.*)/.exec(err) ?? [];
      expect([status, readFileSync(file, 'utf8')]).to.deep.equal([2, '5O\n']);
      rmSync(dirname(file), { recursive: true });
    });
  }),
);

describe(
  'the rules that span keys in a cluster',
  simulated(() => {
    const cluster = TestCluster.forSuite();
    const schema = {
      anyOf: [{ required: ['a'] }, { required: ['b'] }],
      if: { required: ['small'] },
      then: { properties: { count: { maximum: 1 } } },
    };
    const txn = (then: object[], fields = {}) => client.request('txn', { then, ...fields });
    const ruleOf = (write: Promise<unknown>) =>
      write.then(
        () => 'ok',
        (error: ClientError) => error.failure.rule ?? error.code,
      );
    let client: Client;

    beforeEach(async () => {
      client = cluster.client();
      await client.setPolicy('/p/', { schema });
      await client.request('remove', { prefix: '/p/' });
      await txn([set('/p/a', '1'), set('/p/small', 'true'), set('/p/count', '1')]);
    });

    slow.it('every kind of write is judged by the document that it leaves', async () => {
      const removeA = { op: 'remove', key: '/p/a' };
      const writes: [write: () => Promise<unknown>, rule: string][] = [
        [() => client.remove('/p/a'), 'anyOf'],
        [() => client.request('remove', { prefix: '/p/a' }), 'anyOf'],
        [() => client.request('remove', { key: '/', to: '/p/b' }), 'anyOf'],
        [() => client.request('remove', { key: '/p/a', if: { value: '2' } }), 'CONFLICT'],
        [() => client.add('/p/count'), 'maximum'],
        [() => client.request('set', { key: '/p/a', value: '', keep: 'value', ttl: 5 }), 'anyOf'],
        [() => client.set('/p', '{"c":1}'), 'anyOf'],
        [() => txn([], { if: { key: '/p/a', absent: true }, else: [removeA] }), 'anyOf'],
        [() => txn([removeA], { if: { key: '/p/a', absent: true } }), 'ok'],
        [() => txn([removeA, set('/p/b', '1')]), 'ok'],
        [() => client.request('remove', { prefix: '/' }), 'ok'],
      ];
      for (const [write, rule] of writes) expect(await ruleOf(write()), String(write)).to.equal(rule);
    });

    long.it(
      'of two concurrent writes that are valid only alone, one is rejected, also if the leader fails',
      async () => {
        for (const crashAfterMs of [undefined, 0, 1, 2, 4]) {
          await txn([set('/p/a', '1'), set('/p/b', '1')]);
          const [leader = '', ...followers] = await cluster.idsFromLeader();
          const clients = followers.map(id => cluster.client([id]));
          await Promise.all(clients.map(each => each.set('/other', '')));
          const rules = Promise.all(clients.map((each, index) => ruleOf(each.remove(`/p/${'ab'[index]}`))));
          if (crashAfterMs !== undefined) {
            await advance(crashAfterMs);
            cluster.node(leader).kill();
          }
          expect(await rules).to.have.members(['ok', 'anyOf']);
          if (crashAfterMs !== undefined) await cluster.node(leader).start();
          await cluster.waitForEqualState();
        }
      },
    );
  }),
);

// On real time, because of grpc-js.
long.describe('schemas over gRPC', () => {
  const cluster = TestCluster.forEachTest();

  it('a violating write is rejected on every protocol, and all nodes keep the same state', async () => {
    await cluster.bootstrapPinned(3, () => ({ etcd: ANY_PORT }));
    const follower = 'n2';
    const client = cluster.client([follower]);
    await client.setPolicy('/p/', { schema: SCHEMA });
    await client.set('/p/size', '499');
    const rejected = await cluster.request(follower, set('/p/size', '5O'));
    expect(rejected.error).to.include({ code: 'BAD_REQUEST', key: '/p/size', rule: 'type', definite: true });
    expect(rejected.error?.message).not.to.include('5O');
    const etcd = new Etcd3({ hosts: cluster.etcdAddress(follower) });
    const etcdError = await etcd
      .put('/p/size')
      .value('501')
      .exec()
      .catch(error => error);
    await client.setPolicy('/p/', { schema: { ...SCHEMA, required: ['size'] } });
    await client.set('/p/other', '');
    const removalError = await etcd
      .delete()
      .key('/p/size')
      .exec()
      .catch(error => error);
    etcd.close();
    expect(removalError.message).to.include('rule "required"');
    expect(etcdError.message).to.include('rule "maximum"');
    expect((await client.get('/p/size')).value).to.equal('499');
    await eventually('all nodes have the same hash', async () => {
      const statuses = await Promise.all(cluster.runningIds.map(id => cluster.status(id)));
      return new Set(statuses.map(({ hash }) => hash)).size === 1;
    });
  });

  it('a schema works over gRPC', async () => {
    await cluster.bootstrapPinned(1, () => ({ transport: 'grpc' }));
    const client = connect(`grpc://${cluster.address('n1')}`);
    try {
      await client.set('/p/size', '501');
      expect((await client.setPolicy('/p/', { schema: SCHEMA })).violations).to.have.length(1);
      expect(await client.validate({ key: '/p/size', value: '1' })).to.deep.equal([]);
      expect((await failureOf<ClientError>(client.set('/p/size', '-1'))).failure).to.include({
        rule: 'minimum',
      });
      const { rev } = await client.set('/p/size', '1');
      await client.set('/p/size', '2');
      await (await client.planRollback('/p/', rev)).apply();
      expect((await client.get('/p/size')).value).to.equal('1');
    } finally {
      await client.close();
    }
  });
});
