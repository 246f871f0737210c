import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, readFileSync } from 'node:fs';
import { expect } from 'chai';
import { encryptText, generateKeyPair } from '../../../client/age/age.ts';
import { Identity } from '../../../client/age/identity.ts';
import type { Client } from '../../../client/client.ts';
import { over, writeRevision } from '../../shared/bases.ts';
import { slow } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { skip } from '../../shared/skip.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';

const DEFAULTS = { host: '', password: '' };

slow.describe(
  'a reader that has missed the rotation of its key',
  simulated(() => {
    const warnings = collectProcessWarnings(/./);
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const write = (values: Record<string, string | null>) => writeRevision(cluster.client(), values);
    let [oldKey, newKey, oldPassword, newPassword] = ['', '', '', ''];
    let identity: string;
    let reader: Client;

    before(async () => {
      const [first, second] = [await generateKeyPair(), await generateKeyPair()];
      [oldKey, newKey] = [first.secretKey, second.secretKey];
      oldPassword = await encryptText('old', [first.recipient]);
      newPassword = await encryptText('new', [second.recipient]);
    });
    beforeEach(async () => {
      warnings.length = 0;
      identity = cluster.write('identity', `${oldKey}\n`);
      reader = cluster.client(undefined, { identity });
      await write({ '/common/password': oldPassword, '/prod/host': 'old', ...over('/prod/', '/common/') });
    });

    const changeBoth = () => write({ '/prod/host': 'new', '/common/password': newPassword });

    async function load(options = {}, client = reader) {
      const settings = client.settings('/prod/', DEFAULTS, options);
      await settings.$ready;
      const seen: string[] = [];
      settings.$onChange(() => seen.push(`${settings.host} ${settings.password}`));
      return { settings, seen };
    }

    it('never has the new host with the old password, and goes on within 2 s of getting the key', async () => {
      const { settings, seen } = await load();
      await changeBoth();
      // The file is caught half written.
      appendFileSync(identity, newKey.slice(0, 30));
      await advance(10_000);
      expect({ seen, isCurrent: settings.$isCurrent }).to.deep.equal({ seen: [], isCurrent: false });
      expect(settings.$problems.map(({ key }) => key)).to.deep.equal(['/common/password']);
      expect(warnings).to.have.length(1);
      expect(warnings[0]).to.include('keeps its values, because "/common/password" cannot be decrypted');
      appendFileSync(identity, newKey.slice(30));
      await advance(2_100);
      expect({ seen, problems: settings.$problems }).to.deep.equal({ seen: ['new new'], problems: [] });
    });

    it('does not hold if its file has the key already', async () => {
      const { seen } = await load();
      cluster.write('identity', newKey);
      await changeBoth();
      expect({ seen, warnings }).to.deep.equal({ seen: ['new new'], warnings: [] });
    });

    it('is not held by a secret until it uses it', async () => {
      const { seen } = await load();
      await write({
        '/prod/password': 'plain',
        '/common/password': newPassword,
        '/prod/unused': newPassword,
      });
      await write({ '/prod/password': null, '/prod/host': 'new' });
      expect(seen, 'without the key').to.deep.equal(['old plain']);
      appendFileSync(identity, newKey);
      await advance(2_100);
      expect(seen, 'with it').to.deep.equal(['old plain', 'new new']);
    });

    it('leaves the last whole revision in its cache file, and decrypts the bases in it', async () => {
      const cacheFile = cluster.path('cache.json');
      await load({ cacheFile });
      await changeBoth();
      await cluster.stop('n1');
      const { settings } = await load({ cacheFile }, cluster.client(undefined, { identity, timeout: 1_000 }));
      expect({ ...settings }).to.deep.equal({ host: 'old', password: 'old' });
    });

    it('render keeps its file until it has the key, but a template skips only the secret', async () => {
      const template = cluster.write('t.liquid', '{{ "/prod/host" | key }} {{ "/common/password" | key }}');
      const textOf = (name: string) => readFileSync(cluster.path(name), 'utf8');
      cluster.launch(
        'render',
        '/prod/',
        '--out',
        cluster.path('out.yaml'),
        '--watch',
        '--identity',
        identity,
      );
      cluster.launch('render', template, '--out', cluster.path('out.txt'), '--watch', '--identity', identity);
      await advance(2_000);
      await changeBoth();
      expect({ layers: textOf('out.yaml'), template: textOf('out.txt') }).to.deep.equal({
        layers: 'password: old\nhost: old\n',
        template: 'new old',
      });
      appendFileSync(identity, newKey);
      await advance(3_000);
      expect(textOf('out.yaml')).to.equal('password: new\nhost: new\n');
    });

    it('a cache skips only the secret', async () => {
      const cache = reader.cached('/');
      await cache.ready;
      await changeBoth();
      expect({ host: cache.get('/prod/host'), password: cache.get('/common/password') }).to.deep.equal({
        host: 'new',
        password: 'old',
      });
    });

    it('does not read a pipe again', async function () {
      if (process.platform === 'win32') skip(this, 'Windows has no FIFOs');
      const pipe = cluster.path('pipe');
      execFileSync('mkfifo', [pipe]);
      // With a writer, a read would succeed, and not block the test.
      const writer = spawn('sh', ['-c', 'echo "$0" > "$1"', newKey, pipe], { stdio: 'ignore' });
      const piped = new Identity(oldKey, [pipe]);
      await piped.reload();
      const unread = piped.keyCount === 1 ? readFileSync(pipe, 'utf8').trim() : undefined;
      await once(writer, 'exit');
      expect(unread).to.equal(newKey);
    });
  }),
);
