import { readdirSync } from 'node:fs';
import { expect } from 'chai';
import { writeFiles } from '../../../../cli/commands/secrets/write-files.ts';
import { long, slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { FORMATS, Repository } from './repository.ts';

const TOKEN = /encrypted:[\w:+/=]+/g;
const ON = 'spring.config.activate.on-profile';

describe(
  'secrets encrypt --write without a KEY',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1 });
    const repo = new Repository(cluster);
    const encryptAll = (...flags: string[]) => repo.run(['secrets', 'encrypt', '--write', ...flags]);
    const withoutTokens = (name: string) => String(repo.read(name)).replace(TOKEN, 'T');
    const decrypt = async (key: string, identity = 'own.key') =>
      (await repo.run(['secrets', 'decrypt', key, '--identity', repo.path(identity)])).out;

    slow.it('takes plain files to their readers, and changes nothing but the secrets', async () => {
      const prodWith = (password: string, pin: string, pem: string) =>
        `db: {host: pg, password: ${password}} # main\nusers:\n- {name: a, password: "${pin}"}\ntls-password: ${pem}\nsize: 7\n`;
      repo.write({
        'prod.yaml': prodWith('hunter2', '1234', '|\n  two\n  lines'),
        'canary.yaml': "password: '5678'\nno-password: ''\n",
      });
      expect(await encryptAll()).to.include({
        status: 0,
        out: 'prod.yaml: 3 secrets encrypted\ncanary.yaml: 1 secret encrypted\n',
      });
      expect(withoutTokens('prod.yaml')).to.equal(prodWith('T', 'T', 'T'));
      await repo.run(['secrets', 'encrypt', '/canary/no-password', '--empty', '--write']);
      await repo.apply();
      const { out } = await cluster.run(
        'render',
        '/canary/',
        '--format=json',
        `--identity=${repo.path('own.key')}`,
      );
      expect(JSON.parse(out)).to.deep.equal({
        size: 7,
        db: { port: 5432, host: 'pg', password: 'hunter2' },
        users: [{ name: 'a', password: '1234' }],
        'tls-password': 'two\nlines\n',
        password: '5678',
        'no-password': '',
      });
    });

    for (const [name, textOf] of Object.entries(FORMATS))
      long.it(`encrypts the secret in ${name}, and then exits with 1`, async () => {
        repo.replace('raftline.yaml', 'canary.yaml', name);
        repo.write({ [name]: textOf('hunter2').replaceAll('\n', '\r\n') });
        expect(await encryptAll('--json')).to.include({
          status: 0,
          out: `{"file":"${name}","encrypted":1}\n`,
        });
        expect(withoutTokens(name)).to.equal(textOf('T').replaceAll('\n', '\r\n'));
        expect(await decrypt('/canary/password')).to.equal('hunter2\n');
        expect(await encryptAll()).to.include({ status: 1, out: '' });
      });

    slow.it('leaves and names what only stands for a secret', async () => {
      const standIns = ['', '""', `\${PASSWORD:x}`, '"{{ .Values.pw }}"', '(sensitive, not shown)', 'TOKEN'];
      standIns.push('$PASSWORD', '$S3_SECRET', '"********"', '$(PW)', '$__env{PW}', `\${PW}-x`);
      standIns.push('<%= ENV["PW"] %>', '"%env(PW)%"', '"@db.password@"');
      const lines = standIns.map((text, index) => `${index}-password: ${text}\n`).join('');
      repo.write({ 'prod.yaml': `${lines}password: hunter2\n` });
      const { status, err } = await encryptAll();
      expect({ status, file: withoutTokens('prod.yaml') }).to.deep.equal({
        status: 0,
        file: `${lines}password: T\n`,
      });
      for (const index of standIns.keys())
        expect(err).to.include(`warning: prod.yaml:${index + 1}: /prod/${index}-password`);
    });

    async function expectRefusal(problem: string): Promise<void> {
      const before = repo.read('prod.yaml');
      const { err, ...rest } = await encryptAll();
      expect(err).to.include(problem).and.not.include('hunter2');
      expect({ ...rest, file: repo.read('prod.yaml') }).to.deep.equal({ status: 2, out: '', file: before });
    }

    for (const [subject, name, text, problem] of [
      ['a number', 'canary.yaml', 'password: 1234', 'put it in quotes'],
      ['a switch', 'canary.yaml', 'password: false', 'is a switch'],
      ['a list', 'canary.yaml', 'password: [hunter2]', 'or a string of its own'],
      ['an alias', 'canary.yaml', 'a: &a hunter2\npassword: *a', 'it is an alias'],
      ['an anchor', 'canary.yaml', 'password: &a hunter2\nb: *a', 'shares its value with b'],
      [
        'a shared mapping',
        'canary.yaml',
        'a: &a {password: hunter2}\nb: *a',
        'shares its value with b/password',
      ],
      ['binary data', 'canary.yaml', 'password: !!binary YQ==', 'could not be read with its tokens: line 1'],
      ['a violation of the schema', 'canary.yaml', 'db: {password: xyz}', 'fewer than 4 characters'],
      ['a layer without recipients', 'common.yaml', 'password: hunter2', '/common/ has no recipients'],
      ['a file that it cannot read', 'canary.yaml', 'a: [', 'canary.yaml: '],
    ] as const)
      slow.it(`changes no file if one has ${subject}`, async () => {
        repo.write({ 'prod.yaml': 'password: hunter2', [name]: text });
        await expectRefusal(problem);
      });

    it('changes no file if one cannot be written', async () => {
      const before = repo.read('prod.yaml');
      const paths = ['prod.yaml', 'missing/canary.yaml'].map(name => repo.path(name));
      const error = await writeFiles('encrypt', new Map(paths.map(path => [path, Buffer.from('new')]))).catch(
        String,
      );
      expect(error).to.include('missing');
      expect(repo.read('prod.yaml')).to.deep.equal(before);
      expect(readdirSync(repo.path('')).filter(name => name.includes('.tmp'))).to.deep.equal([]);
    });

    it('needs a KEY for --empty', async () => {
      expect(await encryptAll('--empty')).to.include({ status: 2 });
    });

    describe('in a file with profiles', () => {
      const writeManifest = (testRecipient: string) =>
        repo.write({
          'raftline.yaml': `encrypt: ['*password']
layers:
  /live/: { file: prod.yaml, profile: live, recipients: [${repo.recipient}] }
  /test/: { file: prod.yaml, profile: test, recipients: [${testRecipient}] }
`,
        });
      const documentOf = (profile: string) => `---\n${ON}: ${profile}\ndb.password: hunter2-${profile}\n`;

      slow.it('encrypts each document for its layer, and names the secrets that no layer reads', async () => {
        writeManifest(repo.otherRecipient);
        repo.write({
          'prod.yaml': `db.password: default\n${['live', 'test', 'dev'].map(documentOf).join('')}`,
        });
        const { status, err } = await encryptAll();
        expect(status, err).to.equal(0);
        expect(err.match(/prod.yaml:\d+(?=: no layer reads)/g)).to.deep.equal([
          'prod.yaml:1',
          'prod.yaml:10',
        ]);
        await repo.apply('--check');
        expect(await decrypt('/test/db.password', 'other.key')).to.equal('hunter2-test\n');
      });

      slow.it('encrypts a line that two layers read only if they have the same recipients', async () => {
        writeManifest(repo.otherRecipient);
        repo.write({ 'prod.yaml': `password: hunter2\n${['live', 'test'].map(documentOf).join('')}` });
        await expectRefusal('prod.yaml:1: cannot encrypt /live/password: /test/ reads that line too');
        writeManifest(repo.recipient);
        expect(await encryptAll()).to.include({ status: 0, out: 'prod.yaml: 3 secrets encrypted\n' });
        await repo.apply('--check');
      });
    });
  }),
);
