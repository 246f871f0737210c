import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { createBackend } from '../../../../cli/console/backend.ts';
import { Identity } from '../../../../client/age/identity.ts';
import { isCiphertext } from '../../../../config/document/encrypted.ts';
import { long, slow } from '../../../shared/long.ts';
import { skip } from '../../../shared/skip.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

// On real time, since a simulation does not wait for Web Crypto.
describe('encrypted values in commands', function () {
  this.timeout(60_000);
  const cluster = TestCluster.forSuite({ nodes: 1 });
  let directory: string;
  let key: string;
  let otherKey: string;
  let recipient: string;
  let otherRecipient: string;

  async function run(...args: string[]): Promise<string> {
    const { status, out, err } = await cluster.run(...args);
    expect(status, err).to.equal(0);
    return out;
  }
  function file(name: string, text: string): string {
    writeFileSync(join(directory, name), text);
    return join(directory, name);
  }
  async function edit(script: string, ...args: string[]): Promise<void> {
    const before = process.env.VISUAL;
    process.env.VISUAL = `sed -i ${script}`;
    await run('edit', ...args, '--identity', key).finally(() => {
      if (before === undefined) delete process.env.VISUAL;
      else process.env.VISUAL = before;
    });
  }
  const stored = async (name: string) => (await cluster.client().get(name)).value ?? '';
  const decrypted = async (name: string, identity = key) =>
    new Identity(identity).decrypt(name, await stored(name));
  const revision = async () => (await cluster.client().ping()).rev;

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'raftline-secrets-'));
    [key, otherKey] = [join(directory, 'a.key'), join(directory, 'b.key')];
    recipient = (await run('secrets', 'keygen', key)).trim();
    otherRecipient = (await run('secrets', 'keygen', otherKey)).trim();
  });
  beforeEach(async () => {
    await cluster.client().setPolicy('/prod/', { encrypt: ['*/password', 'tls'], recipients: [recipient] });
  });
  afterEach(async () => {
    const client = cluster.client();
    for (const { prefix } of await client.policies()) await client.removePolicy(prefix);
    await client.remove({ prefix: '/' });
    await client.close();
  });
  after(() => rmSync(directory, { recursive: true }));

  it('keygen writes a private file, and never replaces one', async () => {
    const text = readFileSync(key, 'utf8');
    expect(statSync(key).mode & 0o777).to.equal(0o600);
    expect(await cluster.run('secrets', 'keygen', key)).to.include({ status: 2, out: '' });
    expect(readFileSync(key, 'utf8')).to.equal(text);
  });

  slow.it('get decrypts with the identity, and names the key with a wrong one', async () => {
    await run('set', '/prod/db/password', 'hunter2');
    expect(await run('get', '/prod/db/password', '--identity', key)).to.equal('hunter2\n');
    expect(JSON.parse(await run('get', '/prod/db/password', '--identity', key, '--json'))).to.include({
      value: 'hunter2',
    });
    const { status, out, err } = await cluster.run('get', '/prod/db/password', '--identity', otherKey);
    expect({ status, out }).to.deep.equal({ status: 2, out: '' });
    expect(err).to.include('"/prod/db/password" cannot be decrypted: it is not encrypted for this identity');
  });

  long.it(
    'a secret key in place of the file, or a file without one, is an error that does not quote it',
    async () => {
      const secretKey = readFileSync(key, 'utf8').split('\n')[1] ?? '';
      await run('set', '/prod/db/password', 'hunter2');
      for (const identity of [
        secretKey,
        file('public', recipient),
        file('typo', `${secretKey}Q`),
        `${key}.missing`,
      ]) {
        const { status, err } = await cluster.run('get', '/prod/db/password', '--identity', identity);
        expect(status).to.equal(2);
        expect(err)
          .to.match(/identity/)
          .and.not.include(secretKey.slice(20));
      }
    },
  );

  long.it('the age program reads what raftline writes, and the reverse, also for bytes', async function () {
    if (spawnSync('age', ['--version']).error !== undefined) skip(this, 'needs age');
    const ageKey = file('age.key', spawnSync('age-keygen', { encoding: 'utf8' }).stdout);
    const ageRecipient = spawnSync('age-keygen', ['-y', ageKey], { encoding: 'utf8' }).stdout.trim();
    await run('policy', 'set', '/prod/', '--recipient', recipient, '--recipient', ageRecipient);
    for (const bytes of [
      Buffer.from('\ufeffпароль\n'),
      Buffer.from([0, 255, 128]),
      Buffer.alloc(70_000, 'x'),
    ]) {
      expect(await cluster.launch('set', '/prod/tls', '-', '--bytes').finish(bytes)).to.include({
        status: 0,
      });
      const input = await run('get', '/prod/tls');
      for (const identity of [key, ageKey])
        expect(spawnSync('age', ['-d', '-i', identity], { input }).stdout).to.deep.equal(bytes);
      const armoured = spawnSync('age', ['-a', '-r', ageRecipient], { input: bytes }).stdout;
      expect(await cluster.launch('set', '/prod/tls', '-').finish(armoured)).to.include({ status: 0 });
      const get = cluster.launch('get', '/prod/tls', '--bytes', '--identity', ageKey);
      await get.finish();
      expect(get.outputBytes).to.deep.equal(bytes);
    }
  });

  long.it('an exact document comes back with its types, and importing it again changes nothing', async () => {
    const document = {
      a: { password: '1234' },
      b: { password: 1234 },
      c: { password: null },
      tls: { on: true, ca: ['x'], none: {} },
    };
    const args = [
      'import',
      file('app.json', JSON.stringify(document)),
      '--prefix',
      '/prod/',
      '--identity',
      key,
    ];
    const previews = [await cluster.run(...args, '--dry-run'), await cluster.run(...args, '--dry-run')];
    expect(previews[0]).to.deep.equal(previews[1]);
    expect(previews[0]?.out).to.include('a/password').and.not.include('1234');
    await run(...args, '--diff-id', /--diff-id (\w+)/.exec(previews[0]?.err ?? '')?.[1] ?? '');
    expect(isCiphertext(await stored('/prod/tls/on'))).to.equal(true);
    expect(JSON.parse(await run('export', '/prod/', '--format', 'json', '--identity', key))).to.deep.equal(
      document,
    );
    expect(JSON.parse(await run('render', '/prod/', '--format', 'json', '--identity', key))).to.deep.equal(
      document,
    );
    const rev = await revision();
    await run(...args);
    await run('set', '/prod/a/password', '1234', '--if-changed', '--identity', key);
    for (const flags of [[], ['--reveal']]) {
      const exported = file('exported.json', await run('export', '/prod/', '--format', 'json', ...flags));
      await run('import', exported, '--prefix', '/prod/');
    }
    expect(await revision()).to.equal(rev);
  });

  long.it('import checks the plain text against the schema, and writes nothing if it fails', async () => {
    const password = { type: 'string', minLength: 8 };
    const schema = { properties: { db: { properties: { password }, required: ['password'] } } };
    await cluster.client().setPolicy('/prod/', { schema });
    const importOf = (text: string) =>
      cluster.run('import', file('db.yaml', `db: {host: pg, password: "${text}"}`), '--prefix', '/prod/');
    const rev = await revision();
    const { status, err } = await importOf('hunter2');
    expect([status, await revision()]).to.deep.equal([2, rev]);
    expect(err).to.include('minLength').and.not.include('hunter2');
    expect(await importOf('12345678')).to.include({ status: 0 });
  });

  long.it('edit shows plain text with an identity, and writes only what has changed', async () => {
    await run('set', '/prod/a/password', 'first');
    await run('set', '/prod/b/password', 'second');
    const untouched = await stored('/prod/b/password');
    await edit('s/first/third/', '/prod/', '--format', 'yaml');
    await edit('s/third/fourth/', '/prod/a/password');
    expect(await decrypted('/prod/a/password')).to.equal('fourth');
    expect(await stored('/prod/b/password')).to.equal(untouched);
  });

  long.it(
    'a secret of digits stays a string if its document is edited, or exported and imported',
    async () => {
      const client = cluster.client();
      await client.setPolicy('/prod/', { sensitive: ['db/*'] });
      const secrets = { passphrase: '111', password: '222' };
      for (const [name, value] of Object.entries({ host: 'old', ...secrets, port: '5432' }))
        await client.set(`/prod/db/${name}`, value);
      const rendered = async () =>
        JSON.parse(await run('render', '/prod/', '--format=json', '--identity', key)).db;
      const flags = ['--format=yaml', '--reveal'];

      await edit('s/old/new/', '/prod/', ...flags);
      expect(await stored('/prod/db/.raftline-outline'), 'the outline of an edit that needs none').to.equal(
        '',
      );
      const exported = file('exported.yaml', await run('export', '/prod/', ...flags, '--identity', key));
      await edit(`'s/5432/"5432"/'`, '/prod/', ...flags);
      expect(await rendered(), 'after an edit').to.deep.equal({ host: 'new', ...secrets, port: '5432' });
      await run('import', exported, '--prefix', '/prod/');
      expect(await rendered(), 'after an import').to.deep.equal({ host: 'new', ...secrets, port: 5432 });
    },
  );

  long.it('an encrypted value becomes a number if an edit removes its quotes', async () => {
    await run('set', '/prod/db/password', '222');
    await edit('s/.222./222/', '/prod/', '--format=yaml');
    const rendered = await run('render', '/prod/', '--format=json', '--identity', key);
    expect(JSON.parse(rendered)).to.deep.equal({ db: { password: 222 } });
  });

  long.it(
    'promote leaves encrypted and pinned keys alone, and encrypts included ones for the target',
    async () => {
      const client = cluster.client();
      await client.setPolicy('/stage/', { encrypt: ['*/password'], recipients: [otherRecipient] });
      await client.setPolicy('/prod/', { pinned: ['db/host', 'mail/host'] });
      for (const name of ['stage', 'prod']) {
        for (const path of ['db/password', 'db/host', 'size']) await client.set(`/${name}/${path}`, name);
        await client.set(`/${name}/cache`, JSON.stringify({ password: name }));
        await client.set(`/${name}/mail`, JSON.stringify({ host: name }));
      }
      await client.set('/prod/only/password', 'prod');
      const promote = (...flags: string[]) => cluster.run('promote', '/stage/', '/prod/', ...flags);
      const { err } = await promote('--prune');
      expect(err).to.equal(
        'raftline: promote: 3 encrypted keys (cache, db/password, only/password) and 2 pinned keys (db/host, mail) left alone\n',
      );
      expect([await stored('/prod/size'), await decrypted('/prod/db/password')]).to.deep.equal([
        'stage',
        'prod',
      ]);

      expect((await promote('--include-encrypted')).err).to.include('needs an identity');
      expect((await promote('--include-encrypted', '--identity', key)).err).to.include(
        '"/stage/cache" cannot be decrypted',
      );
      expect(await promote('--include-encrypted', '--identity', otherKey)).to.include({ status: 0 });
      expect(await decrypted('/prod/cache')).to.equal('{"password":"stage"}');
      expect([await stored('/prod/db/host'), await decrypted('/prod/db/password')]).to.deep.equal([
        'prod',
        'stage',
      ]);
      const both = file('both.key', readFileSync(key, 'utf8') + readFileSync(otherKey, 'utf8'));
      expect((await promote('--include-encrypted', '--identity', both)).out).to.include(
        'nothing was written',
      );
    },
  );

  long.it('a null in the source of a promotion removes no encrypted key or pinned member', async () => {
    await run('policy', 'set', '/prod/', '--pinned', 'mail/host');
    await run('set', '/prod/db/password', 'hunter2');
    await run('set', '/prod/mail', '{"host":"prod"}');
    for (const db of ['{"password":null}', 'null']) {
      const source = file('stage.json', `{"db":${db},"mail":null}`);
      await run('import', source, '--prefix', '/stage/', '--prune');
      const { err } = await cluster.run('promote', '/stage/', '/prod/');
      expect(await decrypted('/prod/db/password')).to.equal('hunter2');
      expect(await stored('/prod/mail')).to.equal('{"host":"prod"}');
      expect(err).to.include('1 encrypted key (db/password) and 1 pinned key (mail) left alone');
    }
    expect(JSON.parse(await run('export', '/prod/', '--format', 'json', '--identity', key))).to.deep.equal({
      db: { password: 'hunter2' },
      mail: { host: 'prod' },
    });
  });

  long.it('a promotion to a prefix without a policy never stores the plain text', async () => {
    await run('set', '/prod/db/password', 'hunter2');
    const { err } = await cluster.run('promote', '/prod/', '/dev/', '--include-encrypted', '--identity', key);
    expect(err).to.include('not encrypted');
    expect(await stored('/dev/db/password')).to.equal(await stored('/prod/db/password'));
  });

  long.it('rotate encrypts members, leased and plain keys in one revision, or writes nothing', async () => {
    const client = cluster.client();
    await client.set('/prod/token', 'plain');
    await client.set('/prod/db', '{"n": 1.10, "password": 5}');
    await client.set('/prod/tls', 'leased', { ttl: 600 });
    const { lease } = await client.get('/prod/tls');
    await client.setPolicy('/prod/', {
      encrypt: ['*/password', 'tls', 'token'],
      recipients: [otherRecipient],
    });
    const rev = await revision();
    for (const flags of [[], ['--identity', otherKey]])
      expect((await cluster.run('secrets', 'rotate', '/prod/', ...flags)).err).to.include('/prod/db');
    expect(await run('secrets', 'rotate', '/prod', '--identity', key)).to.equal(
      `3 keys encrypted in revision ${rev + 1}\n`,
    );
    expect(await decrypted('/prod/db', otherKey)).to.equal('{"n": 1.10, "password": 5}');
    expect(isCiphertext(await stored('/prod/token'))).to.equal(true);
    expect(await client.get('/prod/tls')).to.include({ lease });
  });

  long.it('rotate includes a JSON object above the prefix that has encrypted members under it', async () => {
    await run('set', '/prod', '{"db":{"password":"hunter2"}}');
    await cluster.client().set('/prod/tls', 'key');
    await run('policy', 'set', '/prod/', '--recipient', otherRecipient);
    expect(await run('secrets', 'rotate', '/prod/', '--identity', key)).to.include('2 keys');
    expect(await decrypted('/prod', otherKey)).to.equal('{"db":{"password":"hunter2"}}');
  });

  long.it(
    'an object that is encrypted as a whole is never copied or rotated with plain members',
    async () => {
      const client = cluster.client();
      await client.setPolicy('/stage/', { encrypt: ['db'], recipients: [recipient] });
      await client.set('/stage/db', '{"password":"a","token":"hunter2"}');
      for (const prefix of ['/stage/', '/prod/'])
        await client.setPolicy(prefix, { encrypt: ['db/password'] });
      const rev = await revision();
      for (const args of [
        ['promote', '/stage/', '/prod/', '--include-encrypted'],
        ['secrets', 'rotate', '/stage/'],
      ]) {
        const { err } = await cluster.run(...args, '--identity', key);
        expect(await revision()).to.equal(rev);
        expect(err).to.include('"/stage/db" is a JSON object that is encrypted as a whole');
      }
    },
  );

  long.it(
    'an exact import of one member does not remove an object that is encrypted as a whole',
    async () => {
      await run('set', '/prod/tls', '{"key":"hunter2","port":1}');
      const source = file('tls.yaml', 'tls: {port: 2}');
      const { err } = await cluster.run('import', source, '--prefix', '/prod/');
      expect(await decrypted('/prod/tls')).to.equal('{"key":"hunter2","port":1}');
      expect(err).to.match(/warning: .*\/prod\/tls.* hides/);
    },
  );

  long.it('the console encrypts what it saves, and its policy form keeps the encryption', async () => {
    const client = cluster.client();
    const backend = createBackend(() => client);
    const edit = { key: '/prod/db/password', value: 'hunter2', mod: 0 };
    expect(await backend.review({ ...edit, reveal: false })).to.deep.include({
      diff: { state: 'masked' },
      rejections: [],
    });
    await backend.save({ ...edit, keepLease: false, message: '' });
    expect(await decrypted(edit.key)).to.equal('hunter2');
    await client.setPolicy('/prod/', { keepVersions: 5 });
    const etag = (await backend.session({})).policies[0]?.etag ?? '';
    await backend.savePolicy({ prefix: '/prod/', etag, keepVersions: '', sensitive: '', schema: '' });
    expect((await client.policies())[0])
      .to.include.keys('encrypt')
      .and.not.include.keys('keepVersions');
  });
});
