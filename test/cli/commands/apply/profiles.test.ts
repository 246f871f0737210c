import { expect } from 'chai';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { Repository } from './repository.ts';

const ON = 'spring.config.activate.on-profile';

describe(
  'a file with Spring profiles',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const repo = new Repository(cluster);
    const render = async (prefix: string) =>
      JSON.parse((await cluster.run('render', prefix, '--format', 'json')).out);
    const POOLS = `pool: 5\nhosts: [a, b]\n---\n${ON}: live\npool: 40\nhosts: [c]\n---\n${ON}: "!live"\npool: 1\n`;

    function writeManifest(file: string, live = repo.recipient, test = repo.otherRecipient): void {
      repo.write({
        'raftline.yaml': `encrypt: ['*password']
layers:
  /live/: { file: ${file}, profile: live, recipients: [${live}] }
  /test/: { file: ${file}, profile: [test, eu], recipients: [${test}] }
`,
      });
    }

    slow.it('a base with the profile default leaves the activation to the layers over it', async () => {
      repo.write({
        'base.yaml': `spring.profiles.active: test\npool: 5\n---\n${ON}: test\npool: 1\n---\n${ON}: default\nsize: 2`,
        'live.yaml': 'host: pg',
        'trial.yaml': 'spring.profiles.active: dev',
        'raftline.yaml': `layers:
  /common/: { file: base.yaml, profile: default }
  /live/: { file: live.yaml, base: /common/, profile: live }
  /trial/: { file: trial.yaml, base: /common/, profile: trial }
  /plain/: { file: trial.yaml, base: /trial/, profile: default }
  /canary/: { file: live.yaml, base: /plain/ }
  /alone/: { file: base.yaml, profile: default }
`,
      });
      await repo.apply();
      const activeIn = async (prefix: string) => (await render(prefix))['spring.profiles.active'];
      expect({
        live: await render('/live/'),
        trial: await activeIn('/trial/'),
        canary: await activeIn('/canary/'),
        alone: await activeIn('/alone/'),
      }).to.deep.equal({
        live: { pool: 5, size: 2, host: 'pg' },
        trial: 'trial',
        canary: 'default',
        alone: 'default',
      });
    });

    describe('import', () => {
      const runImport = (...flags: string[]) =>
        cluster.run('import', cluster.write('app.yaml', POOLS), '--prefix', '/app/', ...flags);

      it('stores the documents of its profile', async () => {
        expect(await runImport('--profile', 'live,eu')).to.include({ status: 0, err: '' });
        expect(await render('/app/')).to.deep.equal({ pool: 40, hosts: ['c'] });
      });

      slow.it('writes nothing unless it has a profile that the file knows', async () => {
        const refusals: [flags: string[], message: string][] = [
          [[], 'with --profile NAME'],
          [['--profile', 'lvie'], 'use --profile lvie,default'],
          [['--profile', ''], '--profile must be names'],
          [['--profile', '!live'], '--profile must be names'],
          [['--profile', 'live', '--document', '1'], 'cannot be combined'],
        ];
        for (const [flags, message] of refusals) {
          const { status, err } = await runImport(...flags);
          expect(err).to.include(message);
          expect(status).to.equal(2);
        }
        expect(await cluster.run('list', '/app/')).to.include({ out: '' });
      });
    });

    describe('an import that a later list lacks', () => {
      const BASE = 'name: shop\nspring:\n  config:\n    import: [file:mail, file:db]\n';
      const LAYERS: [file: string, lacking: string, whole: string][] = [
        [
          'live.yaml',
          'spring: {config: {import: file:db}}',
          'spring: {config: {import: "file:mail,file:db"}}',
        ],
        ['live.yaml', 'spring.config.import: []', 'spring: {config: {import: null}}'],
        [
          'live.properties',
          'spring.config.import[0]=file:db',
          'spring.config.import=file:mail,file:db,file:x',
        ],
      ];
      const importInto = (prefix: string, file: string, text: string, ...flags: string[]) =>
        cluster.run('import', cluster.write(file, text), '--prefix', prefix, ...flags);

      for (const [file, lacking, whole] of LAYERS) {
        slow.it(`stops apply at the line of a layer with ${lacking}`, async () => {
          repo.write({
            'raftline.yaml': `layers:\n  /base/: { file: base.yaml }\n  /live/: { file: ${file}, base: /base/ }\n`,
            'base.yaml': BASE,
            [file]: `size: 1\n${lacking}`,
          });
          const { status, err } = await repo.run(['apply', '--check']);
          expect(err)
            .to.include(`${file}:2: /live/spring`)
            .and.include('spring.config.import in base.yaml:4');
          expect(status).to.equal(2);
          repo.write({ [file]: whole });
          await repo.apply('--check');
        });

        slow.it(`stops render of a layer with ${lacking}`, async () => {
          await importInto('/base/', 'base.yaml', BASE);
          await importInto('/lacking/', file, lacking);
          await importInto('/whole/', file, whole);
          const renderOver = (layer: string) =>
            cluster.run('render', '/base/', layer, '--format', 'properties');
          const { status, out, err } = await renderOver('/lacking/');
          expect(err).to.include('lacks an item of the spring.config.import in "/base/spring/config/import"');
          expect({ status, out }).to.deep.equal({ status: 2, out: '' });
          expect(await renderOver('/whole/')).to.include({ status: 0, err: '' });
        });
      }

      slow.it('stops an import that merges documents without a profile', async () => {
        const text = 'spring.config.import[0]=file:a\n#---\nspring.config.import=file:b\n';
        const errorOf = async (...flags: string[]) =>
          (await importInto('/a/', 'a.properties', text, ...flags)).err;
        expect(await errorOf())
          .to.include('it has 2 documents')
          .and.include('with --profile NAME');
        expect(await errorOf('--document', '1,2')).to.include('line 3 lacks an item');
        expect(await errorOf('--document', '2')).to.equal('');
      });
    });

    describe('apply', () => {
      slow.it('gives each layer its documents, and stores nothing of the others', async () => {
        writeManifest('app.yaml');
        repo.write({ 'app.yaml': `${POOLS}---\n${ON}: test\n---\n${ON}: dev\npassword: hunter2\n` });
        expect(await repo.apply()).not.to.include('hunter2');
        expect({ live: await render('/live/'), test: await render('/test/') }).to.deep.equal({
          live: { pool: 40, hosts: ['c'] },
          test: { pool: 1, hosts: ['a', 'b'] },
        });
        expect((await cluster.run('export')).out).not.to.include('hunter2');
      });

      slow.it('names the line of a problem in a later document', async () => {
        writeManifest('app.yaml');
        repo.write({ 'app.yaml': `${POOLS}---\n${ON}: test\npassword: hunter2\n` });
        await repo.expectNoWrite(2, 'app.yaml:12: /test/password matches "encrypt"');
        repo.replace('raftline.yaml', 'profile: live, ', '');
        await repo.expectNoWrite(2, 'line 3 starts a second document; give the layer a Spring "profile"');
        repo.replace('raftline.yaml', '[test, eu]', '[]');
        await repo.expectNoWrite(2, 'raftline.yaml:4: "profile" must be one or more names');
      });
    });

    for (const [file, separator] of [
      ['app.yaml', '---'],
      ['app.properties', '#---'],
    ] as const)
      describe(`the secrets of ${file}`, () => {
        /** Each password is in the document of its profile, or without a condition. */
        const textOf = (passwords: Readonly<Record<string, string>>): string =>
          Object.entries(passwords)
            .map(
              ([profile, text]) =>
                `${profile === 'all' ? 'size: 1' : `${ON}: ${profile}`}\r\n${text && `password: ${text}\r\n`}`,
            )
            .join(`${separator}\r\n`);
        const encrypt = (key: string) => repo.run(['secrets', 'encrypt', key, '--write'], `for ${key}`);
        const decrypt = async (key: string, identity: string) =>
          (await repo.run(['secrets', 'decrypt', key, '--identity', repo.path(identity)])).out.trim();
        const rotate = () =>
          repo.run([
            'secrets',
            'rotate',
            '--identity',
            repo.path('own.key'),
            '--identity',
            repo.path('other.key'),
          ]);

        beforeEach(() => writeManifest(file));

        slow.it('encrypt --write changes the document of its layer', async () => {
          repo.write({ [file]: textOf({ all: 'local', live: 'x', test: 'x' }) });
          expect(await encrypt('/live/password')).to.include({
            status: 0,
            out: `${file}:5: /live/password has a new token\n`,
          });
          await encrypt('/test/password');
          expect(await decrypt('/live/password', 'own.key')).to.equal('for /live/password');
          expect(await decrypt('/test/password', 'other.key')).to.equal('for /test/password');
          expect(String(repo.read(file))).to.include('password: local');
          await repo.apply('--check');
        });

        slow.it(
          'encrypt --write leaves a line that another profile reads, unless its layer lies over this one',
          async () => {
            const text = textOf({ all: await repo.token('hunter2'), live: '', test: '' });
            repo.write({ [file]: text });
            const { status, err } = await encrypt('/live/password');
            expect(err).to.include(`${file}:2: /test/ reads that line too`);
            expect({ status, text: String(repo.read(file)) }).to.deep.equal({ status: 2, text });
            repo.replace('raftline.yaml', `recipients: [${repo.otherRecipient}]`, 'base: /live/');
            expect(await encrypt('/live/password')).to.include({ status: 0 });
          },
        );

        slow.it('rotate keeps the edits of all layers', async () => {
          const [live, test] = [await repo.token('one'), await repo.token('two', repo.otherRecipient)];
          repo.write({ [file]: textOf({ live, test }) });
          writeManifest(file, repo.otherRecipient, repo.recipient);
          expect(await rotate()).to.deep.equal({ status: 0, out: `${file}: 2 tokens replaced\n`, err: '' });
          expect(await decrypt('/live/password', 'other.key')).to.equal('one');
          expect(await decrypt('/test/password', 'own.key')).to.equal('two');
        });

        slow.it(
          'rotate leaves the same token in other documents, and warns if no layer reads it',
          async () => {
            const token = await repo.token('hunter2');
            repo.write({ [file]: textOf({ all: token, live: token, test: token, dev: token }) });
            const { status, err } = await rotate();
            expect(status).to.equal(0);
            expect(err.match(/\S+:\d+(?=: no layer reads this token)/g)).to.deep.equal([
              `${file}:2`,
              `${file}:11`,
            ]);
            expect(await decrypt('/test/password', 'other.key')).to.equal('hunter2');
            expect(String(repo.read(file)).replace(/(?<=test\r\npassword: )\S+/, 'new')).to.equal(
              textOf({ all: token, live: token, test: 'new', dev: token }),
            );
          },
        );

        slow.it('rotate replaces a shared token only if its layers have the same recipients', async () => {
          const text = textOf({ all: await repo.token('hunter2'), live: '', test: '' });
          repo.write({ [file]: text });
          expect((await rotate()).err).to.include(`${file}:2: /test/password shares its token with /live/`);
          expect(String(repo.read(file))).to.equal(text);
          writeManifest(file, repo.otherRecipient);
          expect(await rotate()).to.include({ out: `${file}: 1 token replaced\n` });
          await repo.apply('--check');
        });
      });
  }),
);
