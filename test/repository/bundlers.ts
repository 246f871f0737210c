import { execFile, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { generateKeyPair } from '../../client/age/age.ts';
import { connect } from '../../client/client.ts';
import { startStore } from '../../client/testing.ts';
import { full, RUNS_FULL_TESTS, sample } from '../shared/long.ts';
import { installPackages } from '../shared/npm.ts';
import { skip } from '../shared/skip.ts';
import type { Archives } from './archives.ts';

const root = join(import.meta.dirname, '../../');
const TOOLS = ['webpack@5.114.4', 'jest@30.5.2'];
const OPTIONAL_PACKAGES = ['age-encryption', 'ajv', 'ajv-formats', 're2js'];

/** Defines `report()`, which writes and reads a plain value, a secret, and two secrets under a schema. */
const APPLICATION = `
  async function report() {
    const client = connect(process.env.ADDRESS, { identity: process.env.IDENTITY, timeout: 60000 });
    const store = (key, value) =>
      client.set(key, value).then(() => client.get(key)).then(
        entry => entry.value,
        error => error.failure.rule ?? /npm install [\\w-]+/.exec(error.message)?.[0] ?? error.message,
      );
    const results = {
      plain: await store('/app/host', 'pg'),
      secret: await store('/app/password', 'hunter2'),
      valid: await store('/checked/password', 'a@example.com'),
      invalid: await store('/checked/password', 'b@example.com'),
    };
    await client.close();
    return JSON.stringify(results);
  }`;
const SCHEMA = { properties: { password: { type: 'string', format: 'email', pattern: '^a' } } };
const WORKING = { plain: 'pg', secret: 'hunter2', valid: 'a@example.com', invalid: 'pattern' };
const WITHOUT_PACKAGES = {
  plain: 'pg',
  secret: 'npm install age-encryption',
  valid: 'npm install ajv',
  invalid: 'npm install ajv',
};

/** A service with live settings. It prints what it has seen, and the requests that were traced in its own context. */
const SERVICE = `
  import { AsyncLocalStorage } from 'node:async_hooks';
  import { tracingChannel } from 'node:diagnostics_channel';
  import { OpenFeature } from '@openfeature/server-sdk';
  import { connect } from 'raftline-client';
  import { flagProvider } from './flag-provider.mjs';

  async function serve() {
    const client = connect(process.env.ADDRESS, { user: undefined, timeout: 60000 }).namespace('/' + process.pid);
    const request = new AsyncLocalStorage();
    const traced = [];
    tracingChannel('raftline:request').asyncEnd.subscribe(({ op }) => request.getStore() && traced.push(op));
    const settings = client.settings('/', { apiKey: '' }, { required: ['apiKey'], onInvalid() {} });
    const missing = await settings.$ready.catch(error => error.code);
    await OpenFeature.setProviderAndWait(flagProvider(client, '/'));
    const beta = { state: 'ENABLED', variants: { yes: true }, defaultVariant: 'yes' };
    await client.set('/flags', JSON.stringify({ beta }));
    await request.run('save', () => client.set('/apiKey', 'k'));
    await client.sync({ signal: undefined });
    const hasBeta = await OpenFeature.getClient().getBooleanValue('beta', false);
    await client.close();
    return JSON.stringify({ missing, apiKey: settings.apiKey, hasBeta, traced });
  }
  serve().then(console.log);`;
const SERVED = { missing: 'KEY_NOT_FOUND', apiKey: 'k', hasBeta: true, traced: ['set'] };

/** Declares the tests of an application on the packed packages. They are part of package.test.ts, which packs those. */
export function testBundlers(archives: Archives): void {
  let directory: string;
  let store: Awaited<ReturnType<typeof startStore>>;
  let env: NodeJS.ProcessEnv;

  /** The tools lie beside the projects, so that a project cannot resolve their copy of Ajv. */
  const toolPath = (path: string) => join(directory, 'tools', 'node_modules', path);

  async function runNode(cwd: string, ...args: string[]): Promise<string> {
    return (await promisify(execFile)(process.execPath, args, { cwd, env })).stdout;
  }

  /** Unpacks a package, and links other packages beside it. Each project has an ES module and a CommonJS entry. */
  function createProject(project: string, name: string, archive: string, others: readonly string[]): void {
    const modules = join(directory, project, 'node_modules');
    mkdirSync(join(modules, name), { recursive: true });
    const tar = spawnSync('tar', ['-xzf', archive, '--strip-components=1', '-C', join(modules, name)]);
    expect(tar.status).to.equal(0);
    for (const other of others) {
      mkdirSync(join(modules, other, '..'), { recursive: true });
      symlinkSync(join(root, 'node_modules', other), join(modules, other));
    }
    const required = `const { connect } = require('${name}');${APPLICATION}`;
    const files = {
      'package.json': '{"private":true}',
      'main.mjs': `import { connect } from '${name}';${APPLICATION} report().then(console.log);`,
      'main.cjs': `${required} report().then(console.log);`,
      'main.test.js': `${required} test('it runs', async () => { process.stdout.write(await report()); }, 120000);`,
    };
    for (const [file, text] of Object.entries(files)) writeFileSync(join(directory, project, file), text);
  }

  before(async function () {
    if (spawnSync('npm', ['--version']).error !== undefined) skip(this, 'needs npm');
    directory = mkdtempSync(join(tmpdir(), 'raftline-bundlers-'));
    mkdirSync(join(directory, 'tools'));
    writeFileSync(join(directory, 'tools', 'package.json'), '{"private":true}');
    installPackages(this, join(directory, 'tools'), TOOLS);

    const clientArchive = await archives.client();
    createProject('alone', 'raftline-client', clientArchive, []);
    createProject('optional', 'raftline-client', clientArchive, OPTIONAL_PACKAGES);
    createProject('service', 'raftline-client', clientArchive, ['@openfeature']);
    writeFileSync(join(directory, 'service', 'service.mjs'), SERVICE);
    cpSync(join(root, 'examples', 'flag-provider.js'), join(directory, 'service', 'flag-provider.mjs'));
    const { dependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
    createProject('full', 'raftline', archives.full().path, Object.keys(dependencies));

    store = await startStore();
    const { secretKey, recipient } = await generateKeyPair();
    env = { ...process.env, ADDRESS: store.address, IDENTITY: secretKey };
    const client = connect(store.address, { timeout: 60_000 });
    const encryption = { encrypt: ['password'], recipients: [recipient] };
    await client.setPolicy('/app/', encryption);
    await client.setPolicy('/checked/', { ...encryption, schema: SCHEMA });
    await client.close();
  });

  after(async () => {
    await store?.close();
    if (directory !== undefined) rmSync(directory, { recursive: true, force: true });
  });

  /** Each builds `out/main.js` in a project, and resolves with its errors and warnings. */
  const bundlers: Record<string, (project: string, entry: string) => Promise<string[]>> = {
    async webpack(project, entry) {
      const config = {
        mode: 'production',
        target: 'node',
        entry: `./${entry}`,
        output: { path: join(project, 'out') },
        // Minifying takes most of the time, so only one build does it, and only with --full.
        optimization: { minimize: RUNS_FULL_TESTS && project.endsWith('alone') && entry === 'main.mjs' },
      };
      const script = `require(${JSON.stringify(toolPath('webpack'))})(${JSON.stringify(config)}, (error, stats) => {
        if (error) throw error;
        const { errors, warnings } = stats.compilation;
        console.log(JSON.stringify([...errors, ...warnings].map(({ message }) => message)));
      })`;
      return JSON.parse(await runNode(project, '--eval', script));
    },
    async esbuild(project, entry) {
      const { build, stop } = await import('esbuild');
      const files = { entryPoints: [join(project, entry)], outfile: join(project, 'out', 'main.js') };
      const { warnings } = await build({
        ...files,
        bundle: true,
        platform: 'node',
        logLevel: 'silent',
      }).finally(stop);
      return warnings.map(({ text }) => text);
    },
  };

  for (const [bundler, bundle] of Object.entries(bundlers)) {
    for (const entry of sample(['main.mjs', 'main.cjs'], 1))
      it(`${bundler} bundles raftline-client for ${entry}, which loads the optional packages if they are installed`, async () => {
        const project = join(directory, 'alone');
        expect(await bundle(project, entry)).to.deep.equal([]);
        expect(JSON.parse(await runNode(project, 'out/main.js'))).to.deep.equal(WITHOUT_PACKAGES);
        const withPackages = join(directory, 'optional');
        cpSync(join(project, 'out'), join(withPackages, 'out'), { recursive: true });
        expect(JSON.parse(await runNode(withPackages, 'out/main.js'))).to.deep.equal(WORKING);
      });

    full.it(`${bundler} bundles raftline with all that encrypted values need`, async () => {
      await bundle(join(directory, 'full'), 'main.mjs');
      const deployed = join(directory, `deployed-${bundler}`);
      cpSync(join(directory, 'full', 'out'), deployed, { recursive: true });
      rmSync(join(directory, 'full', 'out'), { recursive: true });
      expect(JSON.parse(await runNode(deployed, 'main.js'))).to.deep.equal(WORKING);
    });
  }

  full.it(
    'a service syncs, requires and traces its settings with raftline-client, bundled and not',
    async () => {
      const project = join(directory, 'service');
      expect(JSON.parse(await runNode(project, 'service.mjs')), 'not bundled').to.deep.equal(SERVED);
      for (const [bundler, bundle] of Object.entries(bundlers)) {
        expect(await bundle(project, 'service.mjs'), bundler).to.deep.equal([]);
        expect(JSON.parse(await runNode(project, 'out/main.js')), bundler).to.deep.equal(SERVED);
      }
    },
  );

  it('esbuild bundles the installed optional packages for the CommonJS entry of raftline-client', async () => {
    const project = join(directory, 'optional');
    expect(await bundlers.esbuild?.(project, 'main.cjs')).to.deep.equal([]);
    const deployed = join(directory, 'deployed-client');
    cpSync(join(project, 'out'), deployed, { recursive: true });
    expect(JSON.parse(await runNode(deployed, 'main.js'))).to.deep.equal(WORKING);
  });

  for (const [project, subject, expected] of sample(
    [
      ['optional', 'raftline-client encrypts with the optional packages', WORKING],
      ['alone', 'raftline-client names the optional package that is missing', WITHOUT_PACKAGES],
      ['full', 'raftline encrypts', WORKING],
    ] as const,
    1,
  ))
    it(`under Jest, ${subject}`, async () => {
      const args = ['--runInBand', '--no-watchman', '--cacheDirectory', join(directory, 'jest-cache')];
      const output = await runNode(join(directory, project), toolPath('jest/bin/jest.js'), ...args);
      expect(JSON.parse(output)).to.deep.equal(expected);
    });
}
