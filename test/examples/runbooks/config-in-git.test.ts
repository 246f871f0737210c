import { execFile, spawnSync } from 'node:child_process';
import { appendFileSync, cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { parse } from 'yaml';
import { PACKAGE } from '../../../src/wire/version.ts';
import { long } from '../../shared/long.ts';
import { PROGRAM, type RunResult } from '../../shared/program.ts';
import { skip } from '../../shared/skip.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { Runbook } from './runbook.ts';

const ENVIRONMENTS = ['development', 'staging', 'production'];
/** Of every user. */
const PASSWORD = 'correct horse';
/** Every secret starts with this. */
const SECRET = 'plain-secret';

long.describe('the guide to configuration in git', function () {
  this.timeout(600_000);
  const cluster = TestCluster.forEachTest({ nodes: 3 });

  const pathOf = (name: string) => join(cluster.path('repository'), name);
  const append = (name: string, line: string) => appendFileSync(pathOf(name), `${line}\n`);
  const follow = (heading: string, test: (steps: Runbook) => Promise<void>) =>
    Runbook.follow(['config-in-git', heading], test);

  function replace(name: string, old: string | RegExp, text: string) {
    writeFileSync(pathOf(name), readFileSync(pathOf(name), 'utf8').replace(old, text));
  }

  function attempt(line: string, user = 'me', input = '') {
    const env = {
      PATH: process.env.PATH,
      HOME: cluster.temporaryDirectory,
      PROGRAM,
      RAFTLINE_ADDRESS: cluster.addresses.join(),
      RAFTLINE_USER: user,
      RAFTLINE_PASSWORD: PASSWORD,
    };
    const script = `raftline() { node "$PROGRAM" "$@"; }; ${line}`;
    return new Promise<RunResult>(resolve => {
      const child = execFile('sh', ['-c', script], { cwd: pathOf(''), env }, (_, out, err) =>
        resolve({ status: child.exitCode, out, err }),
      );
      child.stdin?.on('error', () => {}).end(input);
    });
  }

  /** Expects a success without a warning. */
  async function sh(line: string, user = 'me', input = '') {
    const { status, out, err } = await attempt(line, user, input);
    expect(status, `${line}: ${err}`).to.equal(0);
    expect(err, line).not.to.include('warning');
    if (!line.startsWith('raftline render')) expect(out + err, line).not.to.include(SECRET);
    return out.trim();
  }

  /** The command and the user of a job in the example's workflow. */
  function job(name: string): [string, string] {
    const { run, env } = parse(readFileSync(pathOf('.github/workflows/config.yml'), 'utf8')).jobs[
      name
    ].steps.at(-1);
    return [run, env.RAFTLINE_USER];
  }

  async function merge() {
    await sh('git add . && git commit -m change');
    await sh(...job('deploy'));
  }

  it('its commands and its workflow run on three nodes with access control, without a warning', async function () {
    if (spawnSync('git', ['--version']).error !== undefined) skip(this, 'needs git');
    cpSync(join(PACKAGE.directory, 'examples/config-in-git'), pathOf(''), { recursive: true });
    await sh('git init --quiet && git config user.name test && git config user.email test@example.com');
    await cluster.launch('user', 'set', 'me', '--all').finish(PASSWORD);
    await sh('raftline access on');
    let [recipient, render] = ['', ''];
    const production = async () => parse(await sh(render, 'shop'));

    await follow('Set up', async steps => {
      for (const _ of ENVIRONMENTS) {
        recipient = await sh(steps.next());
        replace('raftline.yaml', '[RECIPIENT]', `[${recipient}]`);
      }
      for (const name of ENVIRONMENTS)
        replace(`${name}.yaml`, 'TOKEN', await sh(steps.next(), '', `${SECRET}-${name}\n`));
      await sh(steps.next());
      render = steps.next();
    });
    await follow('Review and merge', async steps => {
      for (let count = 0; count < 6; count += 1) await sh(steps.next(), 'me', PASSWORD);
      await sh(`RAFTLINE_PASSWORD= ${steps.next()}`);
      expect((await attempt('raftline apply /shop/canary/', 'shop')).err).to.include(
        'add /.raftline-apply/shop/canary/',
      );
    });
    await follow('Add or change a secret', async steps => {
      append('production.yaml', steps.quote('mailToken', { TOKEN: await sh(steps.next(), '', SECRET) }));
      expect(await sh(...job('review'))).to.include('+ mailToken: (sensitive)');
      await merge();
      const db = { port: 5432, host: 'pg.production.internal', password: `${SECRET}-production` };
      expect(await production()).to.deep.equal({ pageSize: 20, db, mailToken: SECRET });
    });
    await follow('Try a change on a canary', async steps => {
      const line = steps.quote('pageSize');
      append('canary.yaml', line);
      await merge();
      expect(parse(await sh(steps.next(), 'shop'))).to.include({ pageSize: 50 });
      replace('canary.yaml', line, '');
      append('production.yaml', line);
      await merge();
    });
    await follow('Make an emergency change', async steps => {
      const set = steps.next();
      await sh(set);
      const { status, err } = await attempt(...job('deploy'));
      expect(err).to.include('production.yaml:5: /shop/production/pageSize was set in the store by me');
      expect(status).to.equal(1);
      expect(await sh(steps.next(), 'deployer')).to.include('~ pageSize: 10 -> 50');
      await sh(set);
      replace('production.yaml', 'pageSize: 50', steps.quote('pageSize'));
      await merge();
    });
    await follow('Undo a change', async steps => {
      await sh(steps.next());
      expect(await sh(...job('deploy'))).to.include('~ pageSize: 10 -> 50');
    });
    await follow('When someone leaves', async steps => {
      await sh('cp ~/production.key ~/old.key');
      const old = recipient;
      recipient = await sh(steps.next());
      await sh(steps.next());
      replace('raftline.yaml', old, recipient);
      await sh(steps.next(), '');
      expect((await attempt(...job('review'))).out).to.include('(policy) recipients');
      expect(await attempt(...job('deploy'))).to.include({ status: 4 });
      expect((await attempt(steps.next())).err).to.include('a recipient is dropped');
      expect(await production()).to.include({ pageSize: 50, mailToken: SECRET });
      expect(await attempt(render.replace('production.key', 'old.key'))).to.include({ status: 2 });
    });
    await follow('Move an existing prefix over', async steps => {
      const legacy = { size: 5, db: { host: 'old', password: SECRET } };
      await sh(`raftline policy set /shop/legacy/ --encrypt '*password' --recipient ${recipient}`);
      await sh('raftline import --format json --prefix /shop/legacy/', 'me', JSON.stringify(legacy));
      await sh(steps.next());
      await sh(steps.next());
      append(
        'raftline.yaml',
        `  /shop/legacy/: { file: legacy.yaml, schema: null, recipients: [${recipient}] }`,
      );
      replace('legacy.yaml', steps.quote('(sensitive'), await sh(steps.next()));
      await sh(steps.next());
      await sh(steps.next());
      expect(
        parse(await sh('raftline render /shop/legacy/ --format yaml --identity ~/new.key')),
      ).to.deep.equal(legacy);
    });
    expect(await sh(...job('deploy'))).to.equal('the store is up to date, and nothing was written');
  });
});
