import { expect } from 'chai';
import type { Client, ClientError } from '../../client/client.ts';
import { failureOf } from '../shared/scripted-server.ts';
import { advance, simulated } from '../shared/simulated.ts';
import { TestCluster } from '../shared/test-cluster.ts';
import { collectProcessWarnings } from '../shared/warnings.ts';

describe(
  'a method that accepts unknown options',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1 });
    const warnings = collectProcessWarnings(/unknown option/);

    it('warns once of each unknown option, suggests the right name, and still works', async () => {
      const client = cluster.client();
      const open = () => client.settings('/app/', { apiKey: '' }, { require: ['apiKey'] } as never).$ready;
      await Promise.all([open(), open()]);
      await client.cached('/app/', { cachefile: 'x', required: [], timeout: 5, other: undefined } as never)
        .ready;
      client.watchCluster({ colour: 'red' } as never);
      await advance(1);
      expect(warnings.map(line => line.replace(/^\w+: /, ''))).to.deep.equal([
        'settings ignores the unknown option "require"; did you mean "required"?',
        'cached ignores the unknown option "cachefile"; did you mean "cacheFile"?',
        'watchCluster ignores the unknown option "colour"; remove it',
      ]);
    });

    it('warns of an unknown option of a write in a transaction', async () => {
      const client = cluster.client();
      const before = warnings.length;
      await client.transaction(tx => tx.add('/hits', 1, { ttl: 60, windows: 60, timeout: 5 } as never));
      await advance(1);
      expect(warnings.slice(before).map(line => line.replace(/^\w+: /, ''))).to.deep.equal([
        'tx.add ignores the unknown option "windows"; did you mean "window"?',
      ]);
    });
  }),
);

describe(
  'an option of another call',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1 });
    const VALUES = {
      rev: 1,
      since: new Date(0),
      lease: 1,
      ttl: 60,
      window: 60,
      if: { absent: true },
      keep: 'lease',
      to: '/z',
      timeout: 1_000,
    };
    type Name = keyof typeof VALUES;
    const EXPIRY: Name[] = ['lease', 'ttl', 'window'];
    const CALLS: Record<string, [(client: Client, options: never) => unknown, Name[]]> = {
      get: [(client, options) => client.get('/a', options), ['rev']],
      getMany: [(client, options) => client.getMany(['/a'], options), ['rev']],
      watch: [(client, options) => client.watch('/a', options), ['rev', 'since']],
      changes: [(client, options) => client.changes('/a', options), ['rev']],
      set: [(client, options) => client.set('/a', '1', options), ['rev', 'window']],
      'set with a TTL': [
        (client, options) => client.set('/a', '1', { ...(options as object), ttl: 5 }),
        ['rev', 'window'],
      ],
      create: [(client, options) => client.create('/b', '1', options), ['rev', 'window']],
      add: [(client, options) => client.add('/a', 1, options), ['rev', 'lease']],
      remove: [(client, options) => client.remove('/a', options), ['rev', 'to']],
      setPolicy: [(client, options) => client.setPolicy('/p/', { keepVersions: 2 }, options), ['rev']],
      txn: [
        (client, options) => client.txn({ then: [{ op: 'set', key: '/a', value: '1' }] }, options),
        ['rev', ...EXPIRY],
      ],
      transaction: [
        (client, options) => client.transaction(tx => tx.set('/a', '1'), options),
        ['rev', ...EXPIRY],
      ],
      'tx.set': [
        (client, options) => client.transaction(tx => tx.set('/a', '1', options)),
        ['rev', 'ttl', 'window', 'if', 'keep'],
      ],
      'tx.add': [
        (client, options) => client.transaction(tx => tx.add('/a', 1, options)),
        ['rev', 'lease', 'if'],
      ],
      lock: [async (client, options) => (await client.lock('job', options)).release(), ['timeout']],
      withLock: [(client, options) => client.withLock('job', () => {}, options), ['timeout']],
    };

    for (const [method, [call, names]] of Object.entries(CALLS))
      it(`${method} rejects ${names.join(', ')}, unless the value is undefined`, async () => {
        const client = cluster.client();
        for (const name of names) {
          const { rev } = await client.get('/a');
          const attempt = async () => call(client, { [name]: VALUES[name] } as never);
          const { failure } = await failureOf<ClientError>(attempt());
          expect(failure).to.include({ code: 'BAD_REQUEST', field: name });
          expect(await client.get('/a'), name).to.include({ rev });
          await call(client, { [name]: undefined } as never);
        }
      });

    it('passes if it does not change the result', async () => {
      const client = cluster.client();
      const shared = { message: 'why', read: 'stale', timeout: 1_000, wait: 1 } as const;
      const { rev } = await client.set('/a', '1', shared);
      await client.get('/a', shared);
      await client.withLock('job', () => {}, shared);
      await client.getAt('/a', rev, { rev } as never);
      await Promise.all(['/a'].map(client.get as never, client));
    });
  }),
);
