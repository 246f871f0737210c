import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { CIPHERTEXT, RECIPIENT } from '../../../../sim/generator/secrets.ts';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { ANY_PORT, TestCluster } from '../../../shared/test-cluster.ts';
import { EtcdClient } from '../../api/etcd/etcd-client.ts';

const SECRET = 'hunter2';

describe(
  'secrets and the log',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 3, etcd: ANY_PORT });
    let follower = '';
    let leader = '';
    const send = (request: object) => cluster.request(follower, request);
    const set = (key: string, value = SECRET) => ({ op: 'set', key, value });
    const encrypting = (prefix: string) => ({
      op: 'set-policy',
      prefix,
      encrypt: ['*/password'],
      recipients: [RECIPIENT],
    });
    const openSession = async () => (await send({ op: 'session' })).session;

    async function expectOk(request: object): Promise<void> {
      const reply = await send(request);
      expect(reply.ok, JSON.stringify(reply)).to.equal(true);
    }

    async function expectRule(request: object, rule: string): Promise<void> {
      const reply = await send(request);
      expect(reply.error, JSON.stringify(request)).to.include({ code: 'BAD_REQUEST', definite: true, rule });
      expect(JSON.stringify(reply)).not.to.include(SECRET);
    }

    beforeEach(async () => {
      [leader = '', follower = ''] = await cluster.idsFromLeader();
    });

    afterEach('no log has the secret', async () => {
      await cluster.waitForEqualState();
      for (const { directory } of cluster.nodes) {
        const paths = (readdirSync(directory, { recursive: true }) as string[]).map(name =>
          join(directory, name),
        );
        const text = paths
          .flatMap(path => (statSync(path).isFile() ? [readFileSync(path, 'latin1')] : []))
          .join();
        expect([text.includes('set-policy'), text.includes(SECRET)]).to.deep.equal([true, false]);
      }
    });

    slow.it('plain text is rejected in every operation, branch and condition', async () => {
      await expectOk(encrypting('/a/'));
      const key = '/a/db/password';
      const json = JSON.stringify({ db: { password: SECRET } });
      for (const request of [
        set(key),
        set('/a', json),
        set('/a/x', json),
        { ...set(key), keep: 'lease' },
        { op: 'add', key, by: 1 },
        { op: 'txn', then: [set(key)], dryRun: true },
        { op: 'txn', then: [], else: [{ op: 'txn', then: [], else: [set(key)] }] },
        { ...set(key, CIPHERTEXT), if: { value: SECRET } },
        { op: 'remove', key: '/other', if: { key, value: SECRET } },
        { op: 'txn', then: [{ op: 'txn', if: [{ key, value: SECRET }], then: [set('/other', '')] }] },
        { op: 'txn', if: [{ key: '/', to: '0', value: SECRET }], then: [set('/other', '')] },
      ])
        await expectRule(request, 'encrypt');
      await expectOk(set(key, CIPHERTEXT));
      await expectOk({ ...set(key, ''), keep: 'value', if: { value: CIPHERTEXT } });
      await expectOk(set('/a/x', JSON.stringify({ host: 'h', password: CIPHERTEXT })));
      expect(await cluster.status(follower)).to.deep.include({ encrypted: ['/a/'] });
    });

    slow.it('a client of etcd cannot write plain text either', async () => {
      await expectOk(encrypting('/b/'));
      const etcd = new EtcdClient(cluster.etcdAddress(follower));
      const put = { key: '/b/db/password', value: SECRET };
      expect(await etcd.outcome('Put', put)).to.include({ code: 3 });
      expect(await etcd.outcome('Txn', { failure: [{ requestPut: put }] })).to.include({ code: 3 });
      await etcd.call('Put', { ...put, value: CIPHERTEXT });
    });

    it('a policy holds for the write directly behind it, and under the next leader', async () => {
      const connection = await cluster.connect(cluster.address(leader));
      const requests = [encrypting('/c/'), set('/c/db/password')];
      const replies = await Promise.all(requests.map(request => connection.request(request)));
      connection.close();
      expect(replies.map(({ ok }) => ok)).to.deep.equal([true, false]);
      await cluster.elect(follower);
      await expectRule(set('/c/db/password'), 'encrypt');
    });

    slow.it(
      'a new policy lists the plain keys, and the retry of an earlier write keeps its result',
      async () => {
        const write = { ...set('/d/db/password', 'old'), session: await openSession(), seq: 1 };
        const { mod } = await send(write);
        await expectOk(set('/d', '{"x":{"password":1}}'));
        const { violations } = await send(encrypting('/d/'));
        expect(violations).to.deep.equal([
          { key: '/d', prefix: '/d/', rule: 'encrypt', reason: 'at "/x/password" must be encrypted' },
          { key: '/d/db/password', prefix: '/d/', rule: 'encrypt', reason: 'must be encrypted' },
        ]);
        expect(await send(write)).to.include({ ok: true, mod });
        await expectRule({ ...write, seq: 2 }, 'encrypt');
      },
    );

    slow.it('a policy cannot encrypt without a valid recipient, and a secret key is not echoed', async () => {
      const secretKey = `AGE-SECRET-KEY-1${SECRET}`;
      for (const [recipients, message] of [
        [undefined, 'without "recipients"'],
        [[`${RECIPIENT.slice(0, -1)}q`], 'wrong checksum'],
        [[SECRET], 'must be an age public key'],
        [[RECIPIENT, secretKey], 'is a secret key'],
        [secretKey, 'must be a list'],
      ] as const) {
        const { error } = await send({ ...encrypting('/e/'), recipients });
        expect(error?.message).to.include(message).and.not.include(SECRET);
      }
      await expectOk(encrypting('/e/'));
      expect(await send({ op: 'set-policy', prefix: '/e/', unset: ['recipients'] })).to.include({
        ok: false,
      });
    });

    slow.it('a schema takes a ciphertext as present and valid, but only at an encrypted key', async () => {
      const isAdmin = { properties: { password: { const: 0 } }, required: ['password'] };
      const db = {
        properties: { password: { type: 'integer' }, port: { type: 'integer' } },
        required: ['password'],
        not: isAdmin,
        oneOf: [isAdmin, { properties: { password: { minimum: 1 } } }],
        if: isAdmin,
        then: { required: ['admin'] },
      };
      await expectOk({ op: 'set-policy', prefix: '/f/app/', schema: { additionalProperties: db } });
      await expectRule(set('/f/app/db/password', CIPHERTEXT), 'type');
      await expectOk(encrypting('/f/'));
      await expectRule(set('/f/app/db/port', '1'), 'required');
      await expectOk(set('/f/app/db/password', CIPHERTEXT));
      await expectOk(set('/f/app/db/port', '1'));
      await expectOk(set('/f/app/json', JSON.stringify({ password: CIPHERTEXT })));
      await expectRule(set('/f/app/db/port', CIPHERTEXT), 'type');
    });

    describe('a sensitive value that its schema rejects', () => {
      const schema = { properties: { password: { maxLength: 3 } }, dependentRequired: { token: ['user'] } };
      const sensitive = (prefix: string) => ({
        op: 'set-policy',
        prefix,
        sensitive: ['password', 'token'],
        schema,
      });

      slow.it('is not logged, and conditions and branches still decide first', async () => {
        await expectOk(sensitive('/g/'));
        const invalid = set('/g/password');
        await expectRule(invalid, 'maxLength');
        await expectRule(set('/g/token'), 'dependentRequired');
        await expectRule({ op: 'txn', then: [set('/g/token'), invalid, set('/g/user')] }, 'maxLength');
        const compared = { ...set('/g/b', ''), if: { key: '/g/a', value: 'a' } };
        await expectRule({ op: 'txn', then: [set('/g/a', 'a'), compared, invalid] }, 'maxLength');
        expect((await send({ ...invalid, if: { exists: true } })).error).to.include({ code: 'CONFLICT' });
        const skipped = { op: 'txn', then: [], else: [invalid] };
        await expectOk({ op: 'txn', then: [set('/g/password', 'ok'), skipped], else: [invalid] });
        expect(await send({ op: 'get', key: '/g/password' })).to.include({ value: 'ok' });
      });

      slow.it('is not logged by a retry, which gets the first reply', async () => {
        await expectOk(sensitive('/h/'));
        const session = await openSession();
        const write = { ...set('/h/token'), session, seq: 1 };
        await Promise.all([1, 2].map(() => expectRule(write, 'dependentRequired')));
        await expectOk(set('/h/user', 'ann'));
        await cluster.elect(follower);
        await expectRule(write, 'dependentRequired');
        expect((await send({ ...write, key: '/h/other' })).error).to.include({ field: 'seq' });
      });

      slow.it('keeps the result that it had before the schema was set', async () => {
        const write = { ...set('/i/password', 'too long'), session: await openSession(), seq: 1 };
        const { mod } = await send(write);
        await expectOk(sensitive('/i/'));
        expect(await send(write)).to.include({ ok: true, mod });
        expect((await send({ ...write, value: SECRET })).error).to.include({ field: 'seq' });
      });
    });
  }),
);
