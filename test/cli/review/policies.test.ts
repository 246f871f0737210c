import { expect } from 'chai';
import { readMasking } from '../../../cli/console/masks.ts';
import { readingPoliciesOf, validatingPoliciesOf } from '../../../cli/review/policies.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'the policies that a reader loads',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1 });

    before(async () => {
      for (const prefix of ['/', '/app/', '/app/db/', '/other/'])
        await cluster.client().setPolicy(prefix, { sensitive: ['password'] });
    });

    it('are those above and below its prefix, and no others', async () => {
      const policies = await readingPoliciesOf(cluster.client(), ['/app/']);
      expect(policies.map(({ prefix }) => prefix)).to.deep.equal(['/', '/app/', '/app/db/']);
    });

    it('include, for a review, all those in the document of a schema', async () => {
      const prefixesOf = async () =>
        (await validatingPoliciesOf(cluster.client(), '/app/host')).map(({ prefix }) => prefix);
      expect(await prefixesOf()).to.deep.equal(['/', '/app/']);
      await cluster.client().setPolicy('/app/', { schema: {} });
      expect(await prefixesOf()).to.deep.equal(['/', '/app/', '/app/db/']);
    });

    it('mask the members of a JSON value, and every key outside the prefix', async () => {
      const isMasked = await readMasking(cluster.client(), ['/app']);
      expect({
        plain: isMasked('/app', '{"db":{"host":"x"}}'),
        member: isMasked('/app', '{"db":{"password":"x"}}'),
        outside: isMasked('/other/host', 'x'),
      }).to.deep.equal({ plain: false, member: true, outside: true });
    });
  }),
);
