import { chmodSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { expect } from 'chai';
import { encryptText, generateKeyPair } from '../../../../client/age/age.ts';
import { slow } from '../../../shared/long.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { skip } from '../../../shared/skip.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'the mode of the file of render',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let previousUmask: number;
    before(() => {
      previousUmask = process.umask(0o022);
    });
    after(() => process.umask(previousUmask));
    beforeEach(async function () {
      if (process.platform === 'win32') skip(this, 'Windows has no file modes');
      const client = cluster.client();
      await client.setPolicy('/common/', { sensitive: ['*password'] });
      for (const key of ['/common/host', '/prod/password', '/db/host']) await client.set(key, 'x');
      await client.set('/common/password', '');
      await client.set('/common/db', '{"password":"x"}');
    });

    const out = () => cluster.path('out.json');
    const render = (...args: string[]) => cluster.run('render', ...args, '--out', out());
    const output = () => ({
      mode: (statSync(out()).mode & 0o777).toString(8),
      text: readFileSync(out(), 'utf8'),
    });

    /** The mode of a new file. */
    async function modeOf(...args: string[]): Promise<string> {
      rmSync(out(), { force: true });
      const { status, err } = await render(...args);
      expect(status, err).to.equal(0);
      return output().mode;
    }

    /** Stores an encrypted value, and resolves with the options that decrypt it. */
    async function encrypt(key: string): Promise<string[]> {
      const { secretKey, recipient } = await generateKeyPair();
      await cluster.client().set(key, await encryptText('hunter2', [recipient]));
      return ['--identity', cluster.write('identity', secretKey)];
    }

    const templateOf = (key: string) => cluster.write('template', `{{ "${key}" | key }}`);

    slow.it(
      'is 600 with a sensitive value, member or override, and otherwise follows the umask',
      async () => {
        const member = await modeOf('/common/');
        await cluster.client().remove('/common/db');
        const modes = {
          member,
          override: await modeOf('/common/', '/prod/'),
          empty: await modeOf('/common/'),
        };
        expect(modes).to.deep.equal({ member: '600', override: '600', empty: '644' });
      },
    );

    slow.it('is the same from a cache file, for layers and for a template', async () => {
      const cache = (name: string) => ['--cache-file', cluster.path(name), '--timeout', '200'];
      const readModes = async () => ({
        layers: await modeOf('/common/', ...cache('a')),
        plainLayers: await modeOf('/db/', ...cache('b')),
        template: await modeOf(templateOf('/common/db'), ...cache('c')),
        plainTemplate: await modeOf(templateOf('/common/host'), ...cache('d')),
      });
      const expected = { layers: '600', plainLayers: '644', template: '600', plainTemplate: '644' };
      expect(await readModes(), 'from the cluster').to.deep.equal(expected);
      await cluster.run('env', '/prod/', ...cache('e'));
      cluster.node('n1').kill();
      expect(await readModes(), 'from the files').to.deep.equal(expected);
      expect(await modeOf('/prod/', ...cache('e')), 'from a file without the patterns').to.equal('600');
    });

    slow.it(
      'is 600, with a note, if there is an identity and a policy has patterns for its keys',
      async () => {
        const identity = await encrypt('/other');
        await cluster.client().remove('/common/db');
        for (const source of ['/common/', templateOf('/common/host')]) {
          rmSync(out(), { force: true });
          expect((await render(source, ...identity)).err).to.include(
            'has mode 600, because it may get a secret',
          );
          expect(output()).to.include({ mode: '600' });
          cluster.write('out.json', 'old');
          chmodSync(out(), 0o644);
          expect(await render(source, ...identity), 'an existing file').to.include({ status: 0, err: '' });
          expect(output()).to.include({ mode: '644' });
        }
        expect(await modeOf('/db/', ...identity), 'without patterns').to.equal('644');
      },
    );

    slow.it('is that of --mode, for a new, a changed and an unchanged file with a secret', async () => {
      process.umask(0o077);
      const created = await modeOf('/common/', '--mode', '644').finally(() => process.umask(0o022));
      await cluster.client().set('/common/host', 'y');
      await render('/common/', '--mode=0640');
      const changed = output().mode;
      expect((await render('/common/', '--mode=604')).out).to.include('is unchanged');
      expect({ created, changed, unchanged: output().mode }).to.deep.equal({
        created: '644',
        changed: '640',
        unchanged: '604',
      });
    });

    slow.it('stays if --check rejects the content, whatever --mode says', async () => {
      await modeOf('/common/');
      await render('/db/', '--mode=644', '--check=false');
      expect(output()).to.include({ mode: '600' });
    });

    it('is not taken from a --mode that is not octal, or has no file', async () => {
      for (const mode of ['64', '648', '4755', 'o-r'])
        expect(await render('/db/', '--mode', mode), mode).to.include({ status: 2 });
      expect((await cluster.run('render', '/db/', '--format=json', '--mode=644')).err).to.include(
        '--mode requires --out',
      );
    });

    describe('if everybody can read the file', () => {
      beforeEach(() => cluster.write('out.json', 'old'));

      const sources: Record<string, () => Promise<string[]>> = {
        'a sensitive member of layers': async () => ['/common/'],
        'a sensitive value of a template': async () => [templateOf('/common/db')],
        'a decrypted value of layers': async () => ['/db/', ...(await encrypt('/db/key'))],
        'a decrypted value of a template': async () => [templateOf('/db/key'), ...(await encrypt('/db/key'))],
      };
      for (const [secret, prepare] of Object.entries(sources))
        slow.it(`${secret} is refused before a check sees it, also if the file has it already`, async () => {
          const args = await prepare();
          const { status, err } = await render(...args, '--check', `: > ${cluster.path('checked')}`);
          expect({ status, ...output() }).to.deep.equal({ status: 2, mode: '644', text: 'old' });
          expect(err).to.match(/the secret \/(common\/db|db\/key); run chmod o-r on it, or add --mode 644/);
          expect(readdirSync(cluster.temporaryDirectory).join()).not.to.match(/checked|\.tmp/);
          expect(await render(...args, '--mode=644')).to.include({ status: 0 });
          expect(await render(...args), 'unchanged').to.include({ status: 2 });
          expect(await render(...args, '--watch'), 'with --watch').to.include({ status: 2 });
          chmodSync(out(), 0o640);
          expect(await render(...args)).to.include({ status: 0, err: '' });
        });

      slow.it('a template may list ciphertext that it cannot decrypt', async () => {
        await cluster.client().remove('/common/db');
        await encrypt('/common/password');
        const template = cluster.write('names', '{{ "/common/" | keys | map: "name" | join: " " }}');
        expect(await render(template)).to.include({ status: 0, err: '' });
        expect(output()).to.deep.equal({ mode: '644', text: 'host password' });
      });

      slow.it('--watch keeps the old file when a secret arrives, and writes it after chmod o-r', async () => {
        const template = cluster.write('template', 'is {{ "/common/password" | key }}');
        const program = cluster.launch('render', template, '--out', out(), '--watch');
        await advance(1_000);
        await cluster.client().set('/common/password', 'hunter2');
        await advance(20_000);
        expect(output()).to.deep.equal({ mode: '644', text: 'is ' });
        chmodSync(out(), 0o640);
        await advance(9_000);
        expect(output()).to.deep.equal({ mode: '640', text: 'is hunter2' });
        expect(program.errors).to.match(/^.*everybody can read it.*\n.*is up to date again\n$/);
      });

      slow.it('a cache file without the policies may confirm the file, but not change it', async () => {
        const cache = ['--cache-file', cluster.path('cache'), '--timeout', '200'];
        await cluster.run('env', '/db/', ...cache);
        await render('/db/');
        cluster.node('n1').kill();
        expect(await render('/db/', ...cache)).to.include({ status: 0 });
        cluster.write('out.json', 'old');
        const program = cluster.launch('render', '/db/', ...cache, '--out', out(), '--watch');
        await advance(5_000);
        expect(program.errors).to.include('without the policies');
        expect(output()).to.include({ text: 'old' });
        await cluster.node('n1').start();
        await advance(20_000);
        expect(output().text).to.include('host');
      });
    });
  }),
);
