import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { expect } from 'chai';
import { generateKeyPair } from '../../../client/age/age.ts';
import { type Client, type ClientError, type ClientOptions, connect } from '../../../client/client.ts';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { Rng } from '../../../sim/core/rng.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';

const failureOf = (promise: Promise<unknown>) =>
  promise.then(
    () => expect.fail('it succeeded'),
    (error: ClientError) => error,
  );

/** Each request was sent with all of its 50 s. The client rounds down to a millisecond. */
function expectWholeTimeouts(timeouts: readonly number[]): void {
  expect(timeouts, 'the timeouts').not.to.be.empty;
  for (const timeout of timeouts) expect(timeout).to.be.within(49_999, 50_000);
}

/** Turns on access control. The user `db` may write `/app/db/`, whose passwords are encrypted, and cannot read it. */
async function addUserWhoOnlyWrites(cluster: TestCluster, recipient: string): Promise<void> {
  for (const request of [
    { op: 'set-policy', prefix: '/app/', encrypt: ['*/password'], recipients: [recipient], schema: '{}' },
    { op: 'set-role', role: 'db', write: ['/app/db/'] },
    { op: 'set-user', user: 'root', hash: cheapHash('root'), all: true },
    { op: 'set-user', user: 'db', hash: cheapHash('db'), roles: ['db'] },
    { op: 'access', on: true },
  ])
    expect(await cluster.request('n1', request)).to.include({ ok: true });
}

describe(
  'a client with encrypted values',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1 });
    let identity: string;
    let recipient: string;
    const encrypt = (prefix = '/app/') =>
      cluster.client().setPolicy(prefix, { encrypt: ['password', '*/password'], recipients: [recipient] });
    const reader = () => connect(cluster.addresses, { identity });

    before(async () => {
      ({ secretKey: identity, recipient } = await generateKeyPair());
    });
    afterEach(async () => {
      const client = cluster.client();
      for (const { prefix } of await client.policies()) await client.removePolicy(prefix);
      await client.remove({ prefix: '/' });
      await client.close();
    });

    async function using(client: Client, work: (client: Client) => Promise<unknown>): Promise<void> {
      await work(client).finally(() => client.close());
    }

    const sentBy = async (...args: Parameters<typeof trafficOf>) => (await trafficOf(...args)).sent;

    /** Everything that a new client sends to the node and receives during `work`. `rewrite` changes what the node gets. */
    async function trafficOf(
      options: ClientOptions,
      work: (client: Client) => Promise<unknown>,
      address = cluster.address('n1'),
      rewrite = (text: string) => text,
      replyDelayMs = 0,
    ): Promise<{ readonly sent: string; readonly received: string }> {
      let sent = '';
      let received = '';
      const { network, clock } = currentPlatform();
      const proxy = network.createServer({}, socket => {
        const node = network.connect(parseAddress(address));
        socket.on('data', data => {
          sent += data;
          node.write(rewrite(String(data)));
        });
        node.on('data', data => {
          received += data;
          if (replyDelayMs === 0) socket.write(data);
          else clock.after(replyDelayMs, () => socket.write(data));
        });
        for (const [from, to] of [
          [socket, node],
          [node, socket],
        ] as const)
          from.on('error', () => {}).on('close', () => to.destroy());
      });
      await once(proxy.listen(0, '127.0.0.1'), 'listening');
      await using(connect(`127.0.0.1:${(proxy.address() as AddressInfo).port}`, options), work).finally(() =>
        once(proxy.close(), 'close'),
      );
      return { sent, received };
    }

    long.it('a member inside a list is checked against the schema, encrypted and decrypted', async () => {
      await encrypt();
      const password = { type: 'string', maxLength: 7 };
      const schema = { properties: { users: { items: { properties: { password } } } } };
      await cluster.client().setPolicy('/app/', { schema });
      const users = (secret: string) => JSON.stringify([{ name: 'ann', password: secret }]);
      await using(reader(), async client => {
        expect((await failureOf(client.set('/app/users', users('too long')))).message).to.include(
          'maxLength',
        );
        await client.set('/app/users', users('hunter2'));
        expect((await client.get('/app/users')).value).to.equal(users('hunter2'));
      });
      expect((await cluster.client().get('/app/users')).value)
        .to.include('ann')
        .and.not.include('hunter2');
    });

    slow.it(
      'sends no plain text, even in its first request, and no extra request for other keys',
      async () => {
        const opsOf = async (session: boolean) =>
          (await sentBy({ session }, client => client.set('/other', 'x'))).match(/"op":"\w+"/g);
        const before = [await opsOf(true), await opsOf(false)];
        await encrypt();
        expect([await opsOf(true), await opsOf(false)]).to.deep.equal(before);
        for (const session of [true, false]) {
          const sent = await sentBy({ session }, client =>
            Promise.all([
              client.set('/app/password', 'hunter2'),
              client.validate({ key: '/app', value: '{"password":"hunter2"}' }),
            ]),
          );
          expect(sent).to.include('AGE ENCRYPTED').and.not.include('hunter2');
        }
      },
    );

    slow.it(
      'sends each request as it was when it was made, although the caller reuses its objects',
      async () => {
        await encrypt();
        const values = { '/a': 'first', '/app/password': 'hunter2', '/b': 'last' };
        for (const session of [true, false]) {
          const sent = await sentBy({ session, identity }, async client => {
            await client.remove({ prefix: '/' });
            const step = { op: 'set' as const, key: '', value: '' };
            const write = ([key, value]: [string, string]) =>
              client.txn({
                else: [Object.assign(step, { key, value })],
                if: [{ key: '/none', exists: true }],
                then: [],
              });
            await Promise.all(Object.entries(values).map(write));
            for (const [key, value] of Object.entries(values))
              expect(await client.get(key)).to.include({ value });
          });
          expect(sent).to.not.include('hunter2');
        }
      },
    );

    it('keeps a condition that has a toJSON method when it encrypts', async () => {
      await encrypt();
      class StaleRevision {
        readonly key = '/app/password';
        toJSON() {
          return { key: this.key, mod: 1 };
        }
      }
      await using(reader(), async client => {
        const then = [{ op: 'set', key: '/app/password', value: 'hunter2' }];
        expect(await client.request('txn', { if: [new StaleRevision()], then })).to.include({
          succeeded: false,
        });
      });
    });

    slow.it('lets the node reject a lease that is an object, also behind a secret', async () => {
      await encrypt();
      await using(reader(), async client => {
        const secret = client.set('/app/password', 'hunter2');
        expect((await failureOf(client.revoke(Object.create(null)))).code).to.equal('BAD_REQUEST');
        await secret;
      });
    });

    long.it('sends no plain text from transactions, namespaces, leased keys or conditions', async () => {
      await encrypt();
      const sent = await sentBy({ identity }, async client => {
        const app = client.namespace('/app/');
        await app.set('password', 'hunter', { ttl: 600 });
        const append = () =>
          app.transaction(async tx => tx.set('password', `${await tx.get('password')}!`), {
            timeout: 50_000,
          });
        await Promise.all([append(), append(), append()]);
        expect(await app.get('password')).to.include({ value: 'hunter!!!' });
        const { message } = await failureOf(app.set('password', 'x', { if: { value: 'hunter!!!' } }));
        expect(message).to.include('compare its mod revision');
      });
      expect(sent).to.not.include('hunter');
    });

    long.it(
      'encrypts after a policy that was set while it was connected, for the current recipients',
      async () => {
        await using(reader(), async client => {
          await client.set('/other', 'x');
          await encrypt();
          await client.set('/app/password', 'hunter2');
          expect(await client.get('/app/password')).to.include({ value: 'hunter2' });
          await cluster.client().setPolicy('/app/', { recipients: [(await generateKeyPair()).recipient] });
          await client.set('/app/password', 'hunter3');
          expect((await failureOf(client.get('/app/password'))).failure).to.include({ key: '/app/password' });
        });
      },
    );

    slow.it(
      'rejects a secret with TOO_LARGE, whether it exceeds the line before or only after its encryption',
      async () => {
        await encrypt();
        await using(reader(), async client => {
          await client.policies();
          for (const length of [450_000, 700_000])
            expect(await failureOf(client.set('/app/password', 'я'.repeat(length)))).to.include({
              code: 'TOO_LARGE',
            });
        });
      },
    );

    describe('beside large schemas', () => {
      const schema = { description: 'x'.repeat(20_000), properties: { password: { maxLength: 9 } } };
      const countOf = (op: string, sent: string) => sent.split(`"op":"${op}"`).length - 1;

      beforeEach(async () => {
        for (const prefix of ['/app/', '/app/sub/', '/other/'])
          await cluster.client().setPolicy(prefix, { schema });
        await encrypt();
      });

      slow.it('a write that needs no encryption reads no schema', async () => {
        const { sent, received } = await trafficOf({}, client => client.set('/app/size', '1'));
        expect(sent.length + received.length).to.be.below(5_000);
      });

      long.it('concurrent writes share one read of their own schema', async () => {
        const { sent, received } = await trafficOf({ timeout: 50_000 }, client =>
          Promise.all(
            Array.from({ length: 50 }, (_, index) => client.set('/app/password', `hunter${index}`)),
          ),
        );
        expect({
          policies: countOf('policies', sent),
          schemas: received.split(schema.description).length - 1,
        }).to.deep.equal({ policies: 2, schemas: 1 });
      });

      describe('a transaction with secrets in ten directories', () => {
        const REPLY_DELAY_MS = 100;
        const then = Array.from({ length: 10 }, (_, index) => ({
          op: 'set' as const,
          key: `/app/${index}/password`,
          value: 'hunter2',
        }));
        const requestsOf = async (replyDelayMs: number) => {
          const write = (client: Client) => client.request('txn', { then });
          const sent = await sentBy(
            { timeout: 50_000, session: false },
            write,
            undefined,
            undefined,
            replyDelayMs,
          );
          return sent
            .trimEnd()
            .split('\n')
            .map(line => JSON.parse(line));
        };

        long.it('reads each outline once, since a rate quota counts every read', async () => {
          const keys = (await requestsOf(0)).filter(({ op }) => op === 'range').map(({ key }) => key);
          expect({ reads: keys.length, distinct: new Set(keys).size }).to.eql({ reads: 12, distinct: 12 });
        });

        for (const when of ['at the same time', 'later'])
          long.it(`does not hold up a write with a signal that is made ${when}`, async () => {
            const write = async (client: Client) => {
              await client.set('/app/password', 'loaded');
              const transaction = client.request('txn', { then });
              if (when === 'later') await client.get('/app/password');
              await client.set('/app/size', '1', { signal: new AbortController().signal });
              await transaction;
            };
            const sent = await sentBy({ timeout: 50_000 }, write, undefined, undefined, REPLY_DELAY_MS);
            expect(sent.indexOf('"key":"/app/size"')).to.be.within(0, sent.lastIndexOf('"op":"range"'));
          });

        long.it('does not hold up a larger transaction with a signal that has no secret', async () => {
          const plain = Array.from({ length: 11 }, (_, index) => ({
            op: 'set' as const,
            key: `/app/plain${index}`,
            value: '',
          }));
          const write = async (client: Client) => {
            await client.set('/app/password', 'loaded');
            const { signal } = new AbortController();
            await Promise.all([
              client.request('txn', { then }),
              client.request('txn', { then: plain }, { signal }),
            ]);
          };
          const sent = await sentBy({ timeout: 50_000 }, write, undefined, undefined, REPLY_DELAY_MS);
          expect(sent.indexOf('"key":"/app/plain0"')).to.be.within(0, sent.lastIndexOf('"op":"range"'));
        });

        long.it('reads no more outlines once it is aborted', async () => {
          const controller = new AbortController();
          const write = async (client: Client) => {
            await failureOf(client.request('txn', { then }, { signal: controller.signal }));
            for (let count = 0; count < 5; count += 1) await client.status();
          };
          const abortAtFirstRead = (text: string) => {
            if (text.includes('"op":"range"')) controller.abort();
            return text;
          };
          expect(
            countOf('range', await sentBy({ timeout: 50_000 }, write, undefined, abortAtFirstRead)),
          ).to.equal(1);
        });

        long.it('loses none of its timeout to the reads that were answered', async () => {
          const timeouts = (await requestsOf(REPLY_DELAY_MS))
            .filter(({ op }) => op !== 'status')
            .map(({ timeout }) => timeout);
          expect(timeouts).to.have.length(15);
          expectWholeTimeouts(timeouts);
        });
      });

      long.it('the timeout of a write starts when it is called', async () => {
        const write = async (client: Client) => {
          await client.status();
          const first = client.set('/app/password', 'hunter2');
          await advance(200);
          await Promise.all([first, client.set('/app/size', '1')]);
        };
        const sent = await sentBy({ timeout: 50_000, session: false }, write, undefined, undefined, 300);
        const timeouts = [...sent.matchAll(/"timeout":(\d+)/g)].map(([, ms]) => Number(ms));
        expectWholeTimeouts(timeouts.slice(1)); // the first is that of `status`
      });

      long.it('the first secret of a client loses none of its timeout to opening the session', async () => {
        const write = (client: Client) => client.set('/app/password', 'hunter2');
        const sent = await sentBy({ timeout: 50_000 }, write, undefined, undefined, 1_000);
        const firstRead = sent.split('\n').find(line => line.includes('"op":"policies"'));
        expectWholeTimeouts([JSON.parse(firstRead ?? '').timeout]);
      });
    });

    for (const session of [true, false])
      long.it(
        `applies writes in the order of the calls, ${session ? 'with' : 'without'} a session`,
        async () => {
          await encrypt();
          await using(connect(cluster.addresses, { session, timeout: 50_000 }), async client => {
            for (const _ of ['while it connects', 'once it is connected']) {
              const replies = await Promise.all([
                client.set('/app/password', 'hunter2'),
                client.set('/app/size', '1'),
                client.remove('/app/password'),
                client.set('/app/db/password', 'hunter3'),
                client.remove({ prefix: '/' }),
              ]);
              expect(replies.map(({ rev }) => rev - replies[0].rev)).to.deep.equal([0, 1, 2, 3, 4]);
            }
          });
        },
      );

    for (const session of [true, false])
      long.it(
        `writes to other prefixes do not wait for encryption, ${session ? 'with' : 'without'} a session`,
        async () => {
          await encrypt();
          await using(connect(cluster.addresses, { session, timeout: 50_000 }), async client => {
            await client.set('/other', '0');
            const [secret, first, second] = await Promise.all([
              client.set('/app/password', 'hunter2'),
              client.set('/other', '1'),
              client.set('/other', '2'),
            ]);
            expect([second.rev, secret.rev]).to.eql([first.rev + 1, first.rev + 2]);
          });
        },
      );

    for (const session of [true, false])
      long.it(
        `no write overtakes a removal that waits for a secret, ${session ? 'with' : 'without'} a session`,
        async () => {
          await encrypt('/app/db/');
          await using(connect(cluster.addresses, { session, timeout: 50_000 }), async client => {
            await client.set('/other', '0');
            for (const options of [{}, { signal: new AbortController().signal }]) {
              await Promise.all([
                client.set('/app/db/password', 'hunter2'),
                client.remove({ prefix: '/app/' }),
                client.set('/app/port', '80', options),
              ]);
              expect((await client.get('/app/port'))?.value).to.equal('80');
            }
          });
        },
      );

    for (const session of [true, false])
      long.it(
        `a random burst of writes has the result of their order, ${session ? 'with' : 'without'} a session`,
        async () => {
          await encrypt('/app/db/');
          const keys = ['/app/db/password', '/app/db/user', '/app/db/a/password', '/app/port', '/other'];
          for (let seed = 1; seed <= 30; seed += 1)
            await using(connect(cluster.addresses, { session, identity, timeout: 50_000 }), async client => {
              const rng = new Rng(seed);
              await (rng.chance(0.5) ? client : cluster.client()).remove({ prefix: '/' });
              const expected = new Map<string, string>();
              const writes = Array.from({ length: 8 }, (_, index) => {
                const options = rng.chance(0.2) ? { signal: new AbortController().signal } : {};
                if (rng.chance(0.7)) {
                  const key = rng.pick(keys);
                  expected.set(key, `v${index}`);
                  return client.set(key, `v${index}`, options);
                }
                const prefix = rng.pick([...keys, '/app/', '/app/db/']);
                for (const key of keys) if (key.startsWith(prefix)) expected.delete(key);
                return client.remove({ prefix }, options);
              });
              await Promise.all(writes);
              const values = await Promise.all(keys.map(async key => (await client.get(key)).value));
              expect(values, `seed ${seed}`).to.eql(keys.map(key => expected.get(key) ?? null));
            });
        },
      );

    long.it('a write with a session of the caller keeps its place behind a secret', async () => {
      await encrypt();
      await using(reader(), async client => {
        await client.set('/other', '0');
        const { session } = await client.request('session', {});
        await Promise.all([
          client.set('/app/password', 'first'),
          client.request('set', { key: '/app/password', value: 'second', session, seq: 1 }),
        ]);
        expect((await client.get('/app/password'))?.value).to.equal('second');
      });
    });

    describe('with hundreds of secrets to encrypt', () => {
      const secrets = (count: number) =>
        Array.from({ length: count }, (_, index) => ({
          op: 'set' as const,
          key: `/app/${index}/password`,
          value: 'hunter2',
        }));
      beforeEach(() => encrypt());

      // Web Crypto takes no simulated time by itself.
      const KEY_EXCHANGE_MS = 10;
      const { subtle } = crypto;
      before(() => {
        const { deriveBits } = subtle;
        subtle.deriveBits = (...args) =>
          advance(KEY_EXCHANGE_MS).then(() => Reflect.apply(deriveBits, subtle, args));
      });
      after(() => Reflect.deleteProperty(subtle, 'deriveBits'));

      long.it('the time that encryption takes does not shorten their timeouts', async () => {
        let elapsedMs = 0;
        const sent = await sentBy({ timeout: 50_000 }, async client => {
          await client.set('/app/password', 'loads the package');
          const startedAt = now();
          await Promise.all(secrets(300).map(({ key, value }) => client.set(key, value)));
          elapsedMs = now() - startedAt;
        });
        const [, ...timeouts] = [...sent.matchAll(/"op":"set","timeout":(\d+)/g)].map(([, ms]) => Number(ms));
        expect(elapsedMs).to.be.above(KEY_EXCHANGE_MS);
        expect(timeouts).to.have.length(300);
        expectWholeTimeouts(timeouts);
      });

      long.it(
        'a write with a signal does not wait for them, even if they exceed the window of the session',
        async () => {
          await using(connect(cluster.addresses, { timeout: 50_000 }), async client => {
            await client.set('/app/password', 'loads the package');
            const writes = Promise.all(secrets(1_500).map(({ key, value }) => client.set(key, value)));
            const { rev } = await client.remove(
              { prefix: '/app/size' },
              { signal: new AbortController().signal },
            );
            const revs = (await writes).map(reply => reply.rev);
            expect(revs).to.eql(revs.toSorted((a, b) => a - b));
            expect(rev).to.be.below(Math.min(...revs));
          });
        },
      );

      for (const key of ['/other', '/app/size', '/app/password'])
        long.it(`a later write to ${key} with a signal does not wait for them`, async () => {
          await using(connect(cluster.addresses, { timeout: 50_000 }), async client => {
            await client.set('/app/password', 'loads the package');
            const large = Promise.all([0, 1].map(() => client.request('txn', { then: secrets(128) })));
            await client.get('/app/password');
            const { rev } = await client.set(key, '1', { signal: new AbortController().signal });
            expect(rev).to.be.below(Math.max(...(await large).map(reply => reply.rev)));
          });
        });
    });

    long.it('an invalid key fails only its own write', async () => {
      await encrypt();
      await cluster.client().setPolicy('/app/', { schema: { type: 'object' } });
      await using(cluster.client(), async client => {
        const [invalid] = await Promise.all([
          failureOf(client.set('/app/\ud800/password', 'hunter2')),
          client.set('/app/db/password', 'hunter2'),
        ]);
        expect(invalid.code).to.equal('BAD_REQUEST');
      });
    });

    long.it('encrypts for a policy that it has set without waiting for the reply', async () => {
      const other = await generateKeyPair();
      const sent = await sentBy({ timeout: 50_000 }, client =>
        Promise.all([
          client.setPolicy('/app/', { encrypt: ['password', '*/password'], recipients: [other.recipient] }),
          client.set('/app/db/password', 'hunter2'),
          client.setPolicy('/app/', { recipients: [recipient] }),
          client.set('/app/password', 'hunter3'),
        ]),
      );
      expect(sent).to.not.include('hunter');
      await using(reader(), async client => {
        expect(await client.get('/app/password')).to.include({ value: 'hunter3' });
        expect((await failureOf(client.get('/app/db/password'))).message).to.include(
          'not encrypted for this identity',
        );
      });
    });

    it('sends no plain text in a first write that has a session of the caller', async () => {
      await encrypt();
      const { session } = await cluster.client().request('session', {});
      const fields = { key: '/app/password', value: 'hunter2', session, seq: 1 };
      expect(await sentBy({}, client => client.request('set', fields))).to.not.include('hunter2');
    });

    long.it('returns each JSON member with its type and spelling', async () => {
      await encrypt();
      const members = [
        '"x"',
        '"1234"',
        '1.10',
        '""',
        '"\\"q\\""',
        '"\\u00e9"',
        '"\\ud800"',
        '"null"',
        'true',
        '[1, "a"]',
        '{"a": 1}',
      ];
      await using(reader(), async client => {
        for (const member of members) {
          const value = `{ "big": 12345678901234567890,\n "password": ${member} }`;
          await client.set('/app/db', value);
          expect((await cluster.client().get('/app/db')).value)
            .to.include('AGE ENCRYPTED')
            .and.include('12345678901234567890');
          expect(await client.get('/app/db')).to.include({ value });
        }
      });
    });

    long.it('checks the plain text against the schema, as the type that the schema asks for', async () => {
      await encrypt();
      const client = cluster.client();
      await client.setPolicy('/app/', {
        schema: { properties: { password: { type: 'integer', minimum: 1000 } } },
      });
      const { failure, message } = await failureOf(client.set('/app/password', '987'));
      expect(failure).to.include({ key: '/app/password', rule: 'minimum', definite: true });
      expect(message).to.not.include('987');
      expect(await client.validate({ key: '/app/password', value: '987' })).to.have.length(1);
      await client.set('/app/password', '9876');
    });

    long.it('decrypts reads and watches, but not the history', async () => {
      await encrypt();
      await using(reader(), async client => {
        const { rev } = await client.set('/app/password', 'hunter2');
        const results = [
          await client.getAt('/app/password', rev),
          await client.range('/app/password'),
          await client.list('/app/', { values: true }).next(),
          await client.listAt('/app/', rev).next(),
          await client.watch('/app/', { from: rev }).next(),
          await client.set('/app/password', 'next', { prev: true }),
        ];
        for (const result of results) expect(JSON.stringify(result)).to.include('"hunter2"');
        expect(JSON.stringify(await client.history('/app/password'))).to.not.include('hunter2');
      });
    });

    long.it('sends no plain text as a user who may only write, or after a failed login', async () => {
      const secured = new TestCluster();
      await secured.bootstrap({ nodes: 1 });
      try {
        await addUserWhoOnlyWrites(secured, recipient);
        const options = { user: 'db', password: 'db', timeout: 50_000 };
        const write = (client: Client) => client.set('/app/db/password', 'hunter2');
        expect(await sentBy(options, write, secured.address('n1'))).to.not.include('hunter2');
        for (const session of [true, false])
          for (const login of [{}, { user: 'db', password: 'wrong' }]) {
            const failToWrite = async (client: Client) => {
              const validate = () => client.validate({ key: '/app/db/password', value: 'hunter2' });
              for (const call of [write, write, validate])
                expect(await failureOf(call(client))).to.include({ code: 'UNAUTHENTICATED', definite: true });
            };
            const sent = await sentBy(
              { ...login, session, timeout: 50_000 },
              failToWrite,
              secured.address('n1'),
            );
            expect(sent).to.not.include('hunter2');
          }
        const root = secured.client(['n1'], { user: 'root', password: 'root', identity });
        expect(await root.get('/app/db/password')).to.include({ value: 'hunter2', version: 1 });
      } finally {
        await secured.close();
      }
    });

    describe('a damaged value', () => {
      collectProcessWarnings(/cannot be decrypted|is followed again/);

      long.it('running settings keep their last values, and a new cache fails with the key', async () => {
        await encrypt();
        const writer = cluster.client();
        await writer.set('/app/password', 'first');
        await using(reader(), async client => {
          const settings = client.settings('/app/', { password: '', size: 0 });
          await settings.$ready;
          await writer.set('/app/password', 'second');
          const stored = (await writer.get('/app/password')).value ?? '';
          await writer.set('/app/password', stored.replace(/\n.*\n(.*\n-----END)/, '\n$1'));
          await writer.set('/app/size', '1');
          await eventually('the damaged value arrives', () => settings.$problems.length > 0);
          expect({ ...settings }).to.deep.equal({ password: 'second', size: 0 });
          expect((await failureOf(client.cached('/app/').ready)).message).to.include(
            '"/app/password" cannot be decrypted: its value is damaged',
          );
        });
      });

      long.it(
        'is among the problems of settings until it is replaced, and their cache file is saved only then',
        async () => {
          await encrypt();
          const writer = cluster.client();
          const cacheFile = join(cluster.temporaryDirectory, 'settings.json');
          await writer.set('/app/password', 'first');
          await using(reader(), async client => {
            const settings = client.settings('/app/', { password: '', size: 0 }, { cacheFile });
            await settings.$ready;
            const stored = (await writer.get('/app/password')).value ?? '';
            await writer.set('/app/password', stored.replace(/\n.*\n(.*\n-----END)/, '\n$1'));
            await writer.set('/app/size', '31415926');
            await eventually('the damaged value arrives', () => settings.$problems.length > 0);
            const hasLaterWrite = () => readFileSync(cacheFile, 'utf8').includes('31415926');
            expect(hasLaterWrite(), 'the file has the later write').to.equal(false);
            expect(settings.$problems).to.have.length(1);
            expect(settings.$problems[0]).to.include({
              name: 'password',
              key: '/app/password',
              usesDefault: false,
            });
            expect(settings.$problems[0]?.message).to.match(/cannot be decrypted.*keeps its last value$/);
            await writer.set('/app/password', 'first');
            await client.sync();
            expect(settings.$problems).to.deep.equal([]);
            await eventually('the file has the later write', hasLaterWrite);
          });
        },
      );
    });
  }),
);

// grpc-js has real sockets and timers.
long.describe('a client with encrypted values over gRPC', () => {
  it('encrypts the value of a user who may only write', async () => {
    const { secretKey: identity, recipient } = await generateKeyPair();
    const [cluster, grpcAddress] = [new TestCluster(), await freeAddress()];
    await cluster.bootstrap({ nodes: 1, grpcListen: parseAddress(grpcAddress) });
    try {
      await addUserWhoOnlyWrites(cluster, recipient);
      const writer = connect(`grpc://${grpcAddress}`, { user: 'db', password: 'db', timeout: 50_000 });
      await writer.set('/app/db/password', 'hunter2').finally(() => writer.close());
      const root = cluster.client(['n1'], { user: 'root', password: 'root', identity });
      expect(await root.get('/app/db/password')).to.include({ value: 'hunter2' });
      const stored = await cluster.client(['n1'], { user: 'root', password: 'root' }).get('/app/db/password');
      expect(stored.value).to.include('AGE ENCRYPTED');
    } finally {
      await cluster.close();
    }
  });
});
