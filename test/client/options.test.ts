import { expect } from 'chai';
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

    it('warns of an option that a write in a transaction ignores, although the same method of the client has it', async () => {
      const client = cluster.client();
      const before = warnings.length;
      await client.transaction(tx => {
        tx.set('/session', 'alice', { ttl: 60, lease: undefined, timeout: 5 } as never);
        tx.add('/hits', 1, { ttl: 60, windows: 60 } as never);
      });
      await advance(1);
      expect(warnings.slice(before).map(line => line.replace(/^\w+: /, ''))).to.deep.equal([
        'tx.set ignores the unknown option "ttl"; remove it',
        'tx.add ignores the unknown option "windows"; did you mean "window"?',
      ]);
      expect(await client.get('/session')).to.include({ value: 'alice' });
    });
  }),
);
