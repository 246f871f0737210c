import { readFileSync } from 'node:fs';
import { OpenFeature, ProviderEvents } from '@openfeature/server-sdk';
import { expect } from 'chai';
import type { Client } from '../../client/client.ts';
import { Repository } from '../cli/commands/apply/repository.ts';
import { eventually } from '../shared/cluster.ts';
import { long } from '../shared/long.ts';
import { simulated } from '../shared/simulated.ts';
import { TestCluster } from '../shared/test-cluster.ts';
import { collectProcessWarnings } from '../shared/warnings.ts';

const root = new URL('../../../', import.meta.url);
const USER_IDS = Array.from({ length: 1_000 }, (_, index) => `user-${index}`);
const AsyncFunction = (async () => {}).constructor as FunctionConstructor;

function blockOf(language: string): string {
  const page = readFileSync(new URL('docs/guides/settings.md', root), 'utf8');
  const section = page.split('## Flags for each user')[1] ?? '';
  return section.split(`\`\`\`${language}\n`)[1]?.split('```')[0] ?? '';
}

long.describe(
  'the flags for each user in the settings guide',
  simulated(() => {
    const warnings = collectProcessWarnings(/is not valid/);
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const repo = new Repository(cluster);
    let client: Client;
    let hasNewCheckout: (user: { id: string; plan: string }) => Promise<boolean>;

    async function usersWithFlag(plan = 'free'): Promise<string[]> {
      const answers = await Promise.all(USER_IDS.map(id => hasNewCheckout({ id, plan })));
      return USER_IDS.filter((_, index) => answers[index]);
    }

    beforeEach(async () => {
      repo.write({
        'raftline.yaml': 'layers:\n  /production/: { file: flags.yaml }\n',
        'flags.yaml': blockOf('yaml'),
      });
      await repo.apply();
      client = cluster.client();
      const { flagProvider } = await import(new URL('examples/flag-provider.js', root).href);
      const program = `${blockOf('ts').replace(/^import .*$/gm, '')} return hasNewCheckout;`;
      const start = AsyncFunction('OpenFeature', 'flagProvider', 'client', program);
      hasNewCheckout = await start(OpenFeature, flagProvider, client);
    });

    afterEach(async () => {
      OpenFeature.clearHandlers();
      await OpenFeature.clearProviders();
    });

    it('one plan and a share of the others get the feature, and apply raises that share', async () => {
      expect(await usersWithFlag('enterprise')).to.deep.equal(USER_IDS);
      const first = await usersWithFlag();
      expect(first).to.have.length.within(70, 130);
      const changed: unknown[] = [];
      OpenFeature.addHandler(ProviderEvents.ConfigurationChanged, event => changed.push(event?.flagsChanged));
      repo.replace('flags.yaml', '[[new, 10], [old, 90]]', '[[new, 50], [old, 50]]');
      await repo.apply();
      await eventually('the provider reports the change', () => changed.length > 0);
      expect(changed).to.deep.equal([['newCheckout']]);
      expect(await usersWithFlag())
        .to.have.length.within(450, 550)
        .and.include.members(first);
    });

    for (const [fault, old, text] of [
      ['an unknown variant', 'defaultVariant: old', 'defaultVariant: olde'],
      ['an unknown operator', 'fractional:', 'fraction:'],
    ] as const)
      it(`a definition with ${fault} leaves the last good one in use`, async () => {
        const before = await usersWithFlag();
        warnings.length = 0;
        repo.replace('flags.yaml', old, text);
        await repo.apply();
        await eventually('the definition is reported', () => warnings.length > 0);
        expect(warnings[0]).to.match(/"\/production\/flags" is not valid .* keeps its last value$/);
        expect(await usersWithFlag()).to.deep.equal(before);
      });
  }),
);
