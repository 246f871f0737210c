import fs, {
  chmodSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { expect } from 'chai';
import type { Client, ClientError } from '../../../client/client.ts';
import { CacheFile, type SavedView } from '../../../client/views/cache-file.ts';
import { encodeBinaryValue } from '../../../src/wire/binary-value.ts';
import { eventually } from '../../shared/cluster.ts';
import { clientAs, logIn } from '../../shared/features.ts';
import { long, slow } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, date, simulated } from '../../shared/simulated.ts';
import { skip } from '../../shared/skip.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';
import { entry, ScriptedContext } from '../scripted-context.ts';

describe(
  'starting from a cache file',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const warnings = collectProcessWarnings(/^RaftlineWarning: /);
    let cacheFile: string;
    beforeEach(() => {
      warnings.length = 0;
      cacheFile = cluster.path('new/cache.json');
    });

    const LAYERS = ['optional:/common/', '/prod/'];
    const settingsOf = (client: Client, layers = LAYERS) =>
      client.settings(layers, { size: 0, name: '' }, { cacheFile });
    const impatientClient = () => cluster.client(undefined, { failFast: true });

    async function runOnce(client = cluster.client()): Promise<void> {
      await settingsOf(client).$ready;
      await client.close();
    }

    slow.it('settings start from the file during an outage, report their age, and catch up', async () => {
      await cluster.client().set('/common/name', 'shop');
      const { rev } = await cluster.client().set('/prod/size', '1');
      await runOnce();
      await cluster.client().set('/prod/size', '2');
      cluster.node('n1').kill();
      await advance(600_000);
      const settings = settingsOf(cluster.client(undefined, { timeout: 1_000 }));
      await advance(900);
      expect([settings.size, settings.$stale]).to.deep.equal([0, undefined]);
      await settings.$ready;
      expect([{ ...settings }, settings.$isCurrent]).to.deep.equal([{ size: 1, name: 'shop' }, false]);
      expect(settings.$sources).to.deep.equal({ size: '/prod/', name: '/common/' });
      expect(settings.$stale).to.include({ rev, isFromFile: true });
      expect(settings.$stale?.ageMs).to.be.within(600_000, 603_000);
      await cluster.node('n1').start();
      await eventually('the settings have caught up', () => settings.$isCurrent);
      expect([settings.size, settings.$stale]).to.deep.equal([2, undefined]);
      expect(warnings).to.have.length(1);
      expect(warnings[0]).to.match(
        /may be stale: using revision \d+ from .*cache\.json, last confirmed 10 min ago/,
      );
    });

    slow.it('a cache gets back every entry exactly, and the file is private', async () => {
      const client = cluster.client().namespace('/app/');
      await client.set('/ключ', '值 😀\u2028\0\r\n');
      await client.set('/\udcff', encodeBinaryValue(Buffer.from([0, 255])));
      await client.set('/__proto__', '', { ttl: 600 });
      const online = client.cached('/', { cacheFile });
      await online.ready;
      cluster.node('n1').kill();
      const offline = impatientClient().namespace('/app/').cached('/', { cacheFile });
      await offline.ready;
      expect([offline.size, offline.rev, offline.entries()]).to.deep.equal([3, online.rev, online.entries()]);
      await eventually('the first cache has noticed the outage', () => !online.isCurrent);
      expect([online.stale?.isFromFile, offline.stale?.isFromFile]).to.deep.equal([false, true]);
      if (process.platform !== 'win32') expect(statSync(cacheFile).mode & 0o777).to.equal(0o600);
    });

    slow.it('the file keeps the last revision whose values the settings could all use', async () => {
      const client = cluster.client();
      await settingsOf(client).$ready;
      for (const value of ['1', '2', 'many']) await client.set('/prod/size', value);
      await advance(100);
      await client.close();
      cluster.node('n1').kill();
      const settings = settingsOf(impatientClient());
      await settings.$ready;
      expect(settings.size).to.equal(2);
    });

    async function settingsInOutage() {
      cluster.node('n1').kill();
      const settings = settingsOf(impatientClient());
      await settings.$ready;
      return { ...settings };
    }

    it('a restart after a typo keeps the last good revision, even if an earlier layer has a value', async () => {
      await cluster.client().set('/common/size', '1');
      const { rev } = await cluster.client().set('/prod/size', '2');
      await runOnce();
      await cluster.client().set('/prod/size', '3O');
      await runOnce();
      expect(warnings.join()).to.include(`keeps revision ${rev}, because "/prod/size" is invalid`);
      expect(await settingsInOutage()).to.include({ size: 2 });
    });

    it('a key that was never valid does not keep the other settings out of the file', async () => {
      await cluster.client().set('/prod/size', 'many');
      for (const name of ['first', 'second']) {
        await cluster.client().set('/prod/name', name);
        await runOnce();
      }
      expect(await settingsInOutage()).to.deep.equal({ size: 0, name: 'second' });
    });

    /** Writes the file as 0.6.0 did, without a list of invalid keys. So does every reader but `settings`. */
    async function saveWithoutNotes(): Promise<void> {
      await cluster.run('env', ...LAYERS, '--cache-file', cacheFile);
    }

    slow.it('a file that does not list its invalid key is still updated', async () => {
      await cluster.client().set('/prod/size', 'many');
      await saveWithoutNotes();
      await cluster.client().set('/prod/size', 'more');
      await cluster.client().set('/prod/name', 'second');
      await runOnce();
      expect(await settingsInOutage()).to.deep.equal({ size: 0, name: 'second' });
    });

    slow.it('a file that lists no invalid keys keeps a value that has since become invalid', async () => {
      await cluster.client().set('/prod/size', '1');
      await saveWithoutNotes();
      await cluster.client().set('/prod/size', 'many');
      await runOnce();
      expect(await settingsInOutage()).to.include({ size: 1 });
    });

    slow.it(
      'a cluster that comes back empty empties no file, of a running or a starting reader',
      async () => {
        await cluster.client().set('/prod/size', '1');
        const client = cluster.client();
        const running = settingsOf(client);
        const otherFile = { cacheFile: cluster.path('cached.json') };
        await Promise.all([running.$ready, client.cached('/prod/', otherFile).ready]);
        await cluster.stop('n1');
        cluster.node('n1').wipe();
        await cluster.node('n1').start();
        await advance(10_000);
        expect(running).to.include({ size: 1, $isCurrent: false });
        await client.close();
        await runOnce();
        expect(warnings.filter(text => text.includes('the new one has none of its keys'))).to.have.length(3);
        expect(await settingsInOutage()).to.include({ size: 1 });
        const cached = impatientClient().cached('/prod/', otherFile);
        await cached.ready;
        expect(cached.get('/prod/size')).to.equal('1');
      },
    );

    it('an outage does not bring back keys that were removed', async () => {
      await cluster.client().set('/prod/size', '1');
      await runOnce();
      await cluster.client().remove('/prod/size');
      await runOnce();
      expect(await settingsInOutage()).to.include({ size: 0 });
    });

    long.it(
      'the age counts from the last confirmation, not from the last change, even after a crash',
      async () => {
        const client = cluster.client();
        await settingsOf(client).$ready;
        await advance(300_000);
        cluster.hostOf(client).kill();
        cluster.node('n1').kill();
        const settings = settingsOf(impatientClient());
        await settings.$ready;
        expect(settings.$stale?.ageMs).to.be.below(75_000);
      },
    );

    it('a file for other prefixes is ignored with a warning, and then replaced', async () => {
      await cluster.client().set('/prod/size', '1');
      await runOnce();
      cluster.node('n1').kill();
      const settings = settingsOf(cluster.client(undefined, { timeout: 200 }), ['/prod/']);
      await advance(1_000);
      expect([settings.size, settings.$stale]).to.deep.equal([0, undefined]);
      expect(warnings.filter(text => text.includes('written for other keys or prefixes'))).to.have.length(1);
      await cluster.node('n1').start();
      await settings.$ready;
      expect(readFileSync(cacheFile, 'utf8')).not.to.include('/common/');
    });

    slow.it('a denied login or permission is an error, although there is a file', async () => {
      const root = await logIn(cluster, { read: ['/common/', '/prod/'] });
      await root.set('/prod/size', '1');
      await runOnce(clientAs(cluster, 'app'));
      await root.request('set-role', { role: 'app', read: ['/prod/'] });
      for (const [client, code] of [
        [cluster.client(undefined, { user: 'app', password: 'wrong' }), 'UNAUTHENTICATED'],
        [clientAs(cluster, 'app'), 'DENIED'],
      ] as const) {
        const settings = settingsOf(client);
        expect(await failureOf<ClientError>(settings.$ready)).to.include({ code });
        expect(settings.$failure).to.include({ code });
        expect(settings.size).to.equal(0);
      }
    });

    slow.it('the file follows a cluster that was recreated, although its revisions are lower', async () => {
      for (const value of ['1', '2', '3']) await cluster.client().set('/prod/size', value);
      const client = cluster.client();
      const running = settingsOf(client);
      await running.$ready;
      await cluster.stop('n1');
      cluster.node('n1').wipe();
      await cluster.node('n1').start();
      await cluster.client().set('/prod/size', '9');
      await eventually('the settings are those of the new cluster', () => running.size === 9);
      await client.close();
      cluster.node('n1').kill();
      const restarted = settingsOf(impatientClient());
      await restarted.$ready;
      expect(restarted.size).to.equal(9);
    });
  }),
);

describe(
  'a cache file',
  simulated(() => {
    const files: CacheFile[] = [];
    afterEach(() => {
      for (const file of files.splice(0)) file.close();
    });
    const cluster = TestCluster.forEachTest();
    let warnings: string[];
    let path: string;
    beforeEach(() => {
      warnings = [];
      path = cluster.path('cache.json');
    });

    function open(context: object = {}): CacheFile {
      const onWarning = (message: string) => warnings.push(message);
      files.push(new CacheFile(Object.assign(new ScriptedContext(), context), path, onWarning));
      return files.at(-1) as CacheFile;
    }

    const viewAt = (rev: number): SavedView => ({
      cluster: 'first',
      rev,
      confirmedAt: date(),
      sections: [{ target: { prefix: '/' }, entries: [entry('/size', '50', rev)] }],
    });
    const savedRev = () => open().load()?.rev;

    it('changes are written at most once a second, and the last one on close', async () => {
      const file = open();
      for (const rev of [1, 2, 3]) file.save(viewAt(rev));
      expect(savedRev()).to.equal(1);
      await advance(1_100);
      file.save(viewAt(4));
      expect(savedRev()).to.equal(3);
      file.close();
      expect(savedRev()).to.equal(4);
    });

    it('a process that lags does not move the file backwards', () => {
      for (const rev of [7, 5]) open().save(viewAt(rev));
      expect([savedRev(), warnings]).to.deep.equal([7, []]);
    });

    it('a revision that another process has just written is not written again', async () => {
      const first = viewAt(7);
      open().save(first);
      await advance(10);
      open().save(viewAt(7));
      expect(open().load()).to.deep.equal(first);
    });

    for (const step of ['writeFileSync', 'readdirSync', 'renameSync'] as const)
      it(`the later revision wins if another process writes just before ${step}`, () => {
        const original = fs[step] as (...args: unknown[]) => unknown;
        const replace = (implementation: unknown): void => {
          Object.assign(fs, { [step]: implementation });
          syncBuiltinESMExports();
        };
        for (const [rev, otherRev] of [
          [1, 2],
          [4, 3],
        ] as const) {
          replace((...args: unknown[]) => {
            replace(original);
            open().save(viewAt(otherRev));
            return original(...args);
          });
          try {
            open().save(viewAt(rev));
          } finally {
            replace(original);
          }
          expect(savedRev()).to.equal(Math.max(rev, otherRev));
        }
        expect([readdirSync(cluster.temporaryDirectory), warnings]).to.deep.equal([['cache.json'], []]);
      });

    it('a writer that has lost its temporary file does not take that of the winner', () => {
      const { writeFileSync: original } = fs;
      const winner = cluster.write('cache.json.0123456789abcdef.tmp', '');
      const winnerExists: boolean[] = [];
      const loseFirstAttempt: typeof original = (file, ...args) => {
        original(file, ...args);
        if (winnerExists.push(fs.existsSync(winner)) === 1) rmSync(String(file));
      };
      try {
        fs.writeFileSync = loseFirstAttempt;
        syncBuiltinESMExports();
        open().save(viewAt(1));
      } finally {
        fs.writeFileSync = original;
        syncBuiltinESMExports();
      }
      expect([winnerExists, savedRev()]).to.deep.equal([[true, true], 1]);
    });

    it('a write removes what a killed writer left behind, and nothing else', () => {
      for (const name of ['cache.json.0123456789abcdef.tmp', 'cache.json.tmp']) cluster.write(name, '');
      open().save(viewAt(1));
      expect(readdirSync(cluster.temporaryDirectory)).to.have.members(['cache.json', 'cache.json.tmp']);
    });

    it('a missing file is reported as not written yet', () => {
      expect([open().load(), warnings]).to.deep.equal([
        undefined,
        [`the cache file ${path} does not exist yet`],
      ]);
    });

    it('a damaged file is ignored with a warning, and replaced', () => {
      open().save(viewAt(9));
      const text = readFileSync(path, 'utf8');
      for (const [content, problem] of [
        ['', 'is damaged'],
        [text.slice(0, -9), 'is damaged'],
        [Buffer.alloc(text.length, 0xff), 'is damaged'],
        ['null', 'is damaged'],
        [text.replace('"50"', '"51"'), 'is damaged, or has been edited'],
        [text.replace('cache 1', 'cache 2'), 'is not a cache file of this version of raftline'],
      ] as const) {
        writeFileSync(path, content);
        expect(savedRev()).to.equal(undefined);
        expect(warnings.at(-1)).to.equal(`the cache file ${path} is ignored, because it ${problem}`);
        open().save(viewAt(1));
        expect(savedRev()).to.equal(1);
      }
    });

    it('a file that an editor has reformatted is still valid', () => {
      open().save(viewAt(1));
      const indented = JSON.stringify(JSON.parse(readFileSync(path, 'utf8')), null, 2);
      writeFileSync(path, `\ufeff${indented.replaceAll('\n', '\r\n')}`);
      expect(savedRev()).to.equal(1);
    });

    it('the path must be a string that is not empty', () => {
      for (const invalid of ['', 7])
        expect(() => new CacheFile(new ScriptedContext(), invalid as string, () => {})).to.throw(
          'must be a string',
        );
    });

    it('a file of another cluster, login or namespace is ignored, but one address in common is enough', () => {
      open().save(viewAt(1));
      const { identity } = new ScriptedContext();
      for (const [context, problem] of [
        [{ identity: { ...identity, addresses: ['127.0.0.1:8001'] } }, 'the cluster at 127.0.0.1:7001'],
        [{ identity: { ...identity, user: 'app' } }, 'another login'],
        [{ absoluteKey: () => '/shop/' }, 'another namespace'],
      ] as const) {
        expect(open(context).load()).to.equal(undefined);
        expect(warnings.at(-1)).to.include(`was written for ${problem}`);
      }
      const addresses = ['127.0.0.1:7004', ...identity.addresses];
      expect(open({ identity: { ...identity, addresses } }).load()?.rev).to.equal(1);
    });

    it('a link, a directory and the file of another user are neither read nor replaced', function () {
      const { geteuid } = process;
      if (geteuid === undefined) skip(this, 'needs POSIX');
      const expectUntouched = (problem: string): void => {
        open().save(viewAt(2));
        expect(savedRev()).to.equal(undefined);
        expect(warnings.splice(0).filter(text => text.includes(problem))).to.have.length(2);
      };
      open().save(viewAt(1));
      const target = path;
      process.geteuid = () => statSync(target).uid + 1;
      try {
        expectUntouched('belongs to another user');
      } finally {
        Object.assign(process, { geteuid });
      }
      path = cluster.path('link');
      symlinkSync(target, path);
      expectUntouched('is a symbolic link');
      path = cluster.path('directory');
      mkdirSync(path);
      expectUntouched('is not a regular file');
      path = target;
      expect(savedRev()).to.equal(1);
      chmodSync(path, 0o666);
      expect([savedRev(), warnings.join().includes('can be written by any user')]).to.deep.equal([
        undefined,
        true,
      ]);
    });

    /** Lets a function of `node:fs` fail while time passes, and resolves with the number of its calls. */
    async function withFault(name: keyof typeof fs, code: string, start: () => void): Promise<number> {
      const original = fs[name];
      let calls = 0;
      const fail = () => {
        calls += 1;
        throw Object.assign(new Error(code), { code, syscall: name });
      };
      try {
        Object.assign(fs, { [name]: fail });
        syncBuiltinESMExports();
        start();
        await advance(30_000);
        return calls;
      } finally {
        Object.assign(fs, { [name]: original });
        syncBuiltinESMExports();
      }
    }

    for (const [name, code] of [
      ['writeFileSync', 'ENOSPC'],
      ['openSync', 'EMFILE'],
    ] as const)
      it(`a change that was lost to ${code} is written within 5 s after the fault`, async () => {
        const file = open();
        file.save(viewAt(1));
        await withFault(name, code, () => file.save(viewAt(2)));
        expect(savedRev()).to.equal(1);
        await advance(5_000);
        expect(savedRev()).to.equal(2);
        expect(warnings).to.have.length(2);
        expect(warnings.join('\n')).to.match(new RegExp(`${code}.*\n.*can be updated again$`));
      });

    it('retries do not repeat the warning about a damaged file', async () => {
      writeFileSync(path, '{');
      await withFault('writeFileSync', 'ENOSPC', () => open().save(viewAt(1)));
      expect(warnings).to.have.length(2);
    });

    it('a revision that waits for its retry is not displaced by one with an invalid key', async () => {
      const file = open();
      file.save(viewAt(1));
      await advance(2_000);
      await withFault('writeFileSync', 'ENOSPC', () => {
        file.save(viewAt(2));
        file.save({ ...viewAt(3), notes: { invalidKeys: ['/size'] } });
      });
      await advance(5_000);
      expect(savedRev()).to.equal(2);
    });

    it('retries end when the file is closed', async () => {
      const file = open();
      const attempts = await withFault('writeFileSync', 'ENOSPC', () => {
        file.save(viewAt(1));
        file.close();
      });
      expect(attempts, 'one attempt for the change, and one on close').to.equal(2);
    });

    it('a path that cannot be written is only a warning', () => {
      path = `${cluster.write('file', '')}/cache.json`;
      open().save(viewAt(1));
      expect(warnings).to.have.length(1);
    });
  }),
);
