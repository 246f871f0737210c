import { readFileSync } from 'node:fs';
import { OpenFeature, ProviderEvents } from '@openfeature/server-sdk';
import { expect } from 'chai';
import type { Client } from '../../client/client.ts';
import { Repository } from '../cli/commands/apply/repository.ts';
import { eventually } from '../shared/cluster.ts';
import { long } from '../shared/long.ts';
import { TestCluster } from '../shared/test-cluster.ts';
import { collectProcessWarnings } from '../shared/warnings.ts';

const BANNER = '  banner: { state: ENABLED, variants: { a: first, b: second }, defaultVariant: a }\n';
const root = new URL('../../', import.meta.url);
const USER_IDS = Array.from({ length: 1_000 }, (_, index) => `user-${index}`);
const AsyncFunction = (async () => {}).constructor as FunctionConstructor;

function blockOf(language: string, index = 0): string {
  const page = readFileSync(new URL('docs/guides/settings.md', root), 'utf8');
  const section = page.split('## Flags for each user')[1] ?? '';
  return section.split(`\`\`\`${language}\n`)[index + 1]?.split('```')[0] ?? '';
}

// The provider has a real timer, so these tests run on real time.
long.describe('the flags for each user in the settings guide', () => {
  const warnings = collectProcessWarnings(/is not valid|the watch of/);
  const cluster = TestCluster.forEachTest({ nodes: 1 });
  const repo = new Repository(cluster);
  let client: Client;
  let hasNewCheckout: (user: { id: string; plan: string }) => Promise<boolean>;

  /** Replaces the provider with one that has just started. */
  async function startInstance(layers: string | string[], options: object = {}) {
    const { flagProvider } = await import(new URL('examples/flag-provider.js', root).href);
    await OpenFeature.setProviderAndWait(flagProvider(client, layers, options));
    return OpenFeature.getClient();
  }

  async function applyCanary(file: string): Promise<void> {
    const canary = '  /canary/: { file: canary.yaml, base: /production/ }\n';
    repo.write({ 'raftline.yaml': `${repo.read('raftline.yaml')}${canary}`, 'canary.yaml': file });
    await repo.apply();
  }

  async function usersWithFlag(plan = 'free'): Promise<string[]> {
    const answers = await Promise.all(USER_IDS.map(id => hasNewCheckout({ id, plan })));
    return USER_IDS.filter((_, index) => answers[index]);
  }

  beforeEach(async () => {
    repo.write({
      'raftline.yaml': 'layers:\n  /production/: { file: flags.yaml }\n',
      'flags.yaml': blockOf('yaml') + BANNER,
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

  it('a later layer replaces a rule', async () => {
    await applyCanary(blockOf('yaml', 1));
    await startInstance(['/production/', '/canary/']);
    expect(await usersWithFlag('enterprise')).to.have.length.within(450, 550);
  });

  it('a new instance takes a flag from the earlier layer if two rules merge into an invalid one', async () => {
    const before = await usersWithFlag();
    const rule = 'newCheckout: { targeting: { fractional: [[new, 50], [old, 50]] } }';
    await applyCanary(`flags:\n  ${rule}\n  banner: { defaultVariant: b }\n`);
    const keys: string[] = [];
    const onInvalid = ({ key }: { key: string }) => keys.push(key);
    const flags = await startInstance(['/production', '/canary'], { onInvalid });
    expect(keys).to.deep.equal(['/canary/flags/newCheckout']);
    expect(await usersWithFlag()).to.deep.equal(before);
    expect(await flags.getStringValue('banner', 'none')).to.equal('second');
  });

  it('a removed flag is not found', async () => {
    repo.replace('flags.yaml', BANNER, '');
    await repo.apply();
    await client.sync();
    const details = await OpenFeature.getClient().getStringDetails('banner', 'none');
    expect(details).to.include({ value: 'none', errorCode: 'FLAG_NOT_FOUND' });
  });

  it('the provider is STALE in an outage, keeps its flags, and is READY afterwards', async () => {
    const flags = OpenFeature.getClient();
    await cluster.node('n1').stop();
    await eventually('the provider is stale', () => flags.providerStatus === 'STALE');
    expect(await flags.getStringValue('banner', 'none')).to.equal('first');
    await cluster.node('n1').start();
    await eventually('the provider is ready', () => flags.providerStatus === 'READY');
  });

  for (const [fault, old, text] of [
    ['an unknown variant', 'defaultVariant: old', 'defaultVariant: olde'],
    ['an unknown operator', 'fractional:', 'fraction:'],
  ] as const) {
    it(`a definition with ${fault} leaves the last good one in use, and other flags still change`, async () => {
      const before = await usersWithFlag();
      warnings.length = 0;
      repo.replace('flags.yaml', old, text);
      await repo.apply();
      await eventually('the definition is reported', () => warnings.length > 0);
      expect(warnings[0]).to.match(
        /"\/production\/flags\/newCheckout" is not valid .* keeps its last value$/,
      );
      repo.replace('flags.yaml', 'defaultVariant: a', 'defaultVariant: b');
      await repo.apply();
      await client.sync();
      expect(await OpenFeature.getClient().getStringValue('banner', 'none')).to.equal('second');
      expect(await usersWithFlag()).to.deep.equal(before);
      expect(warnings).to.have.length(1);
    });

    it(`a new instance has all flags but the one with ${fault}`, async () => {
      repo.replace('flags.yaml', old, text);
      await repo.apply();
      const flags = await startInstance('/production/');
      expect(await flags.getStringValue('banner', 'none')).to.equal('first');
      const details = await flags.getBooleanDetails('newCheckout', true);
      expect(details).to.include({ value: true, errorCode: 'PARSE_ERROR' });
    });
  }
});
