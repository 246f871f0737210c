import { generateHybridIdentity, identityToRecipient } from 'age-encryption';
import { expect } from 'chai';
import { createBackend } from '../../../../cli/console/backend.ts';
import { generateKeyPair } from '../../../../client/age/age.ts';
import { long, slow } from '../../../shared/long.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

// On real time, since a simulation does not wait for Web Crypto.
describe('the warnings about secrets of get, set and policy set', function () {
  this.timeout(60_000);
  const cluster = TestCluster.forSuite({ nodes: 1 });
  let first: string;
  let second: string;

  async function errorsOf(...args: string[]): Promise<string> {
    const { status, err } = await cluster.run(...args);
    expect(status, err).to.equal(0);
    return err;
  }
  const setRecipients = (prefix: string, ...recipients: string[]) =>
    errorsOf('policy', 'set', prefix, '--encrypt', '*/password', '--recipient', recipients.join(','));

  before(async () => {
    [first, second] = [(await generateKeyPair()).recipient, (await generateKeyPair()).recipient];
  });

  slow.it('policy set names a recipient that it drops, and is quiet about one that it adds', async () => {
    expect(await setRecipients('/dropped/', first)).to.equal('');
    expect(await setRecipients('/dropped/', first, second)).to.equal('');
    expect(await setRecipients('/dropped/', second)).to.include(
      `raftline: policy set: warning: new values in "/dropped/" are no longer encrypted for ${first};`,
    );
  });

  long.it(
    'policy set warns of mixed kinds of recipients when it sets them, and not at later changes',
    async () => {
      const postQuantum = await identityToRecipient(await generateHybridIdentity());
      expect(await setRecipients('/mixed/', postQuantum)).to.equal('');
      expect(await setRecipients('/mixed/', postQuantum, first)).to.include('both post-quantum and classic');
      expect(await errorsOf('policy', 'set', '/mixed/', '--keep-versions', '2')).to.equal('');
    },
  );

  slow.it('set, txn and the console warn of a value that looks like a secret but stays plain', async () => {
    await setRecipients('/plain/', first);
    const warning = '"/plain/DB_PASSWORD" looks like a secret';
    const write = { key: '/plain/DB_PASSWORD', value: 'hunter2' };
    const backend = createBackend(() => cluster.client());
    expect((await backend.review({ ...write, mod: 0, reveal: false })).warnings?.join()).to.include(warning);
    expect(await errorsOf('set', write.key, write.value)).to.include(`set: warning: ${warning}`);
    const txn = `{"then":[${JSON.stringify({ op: 'set', ...write })}]}`;
    expect(await errorsOf('txn', txn)).to.include(`txn: warning: ${warning}`);
    for (const key of ['/plain/mail/password', '/plain/db/host', '/unprotected/DB_PASSWORD'])
      expect(await errorsOf('set', key, 'hunter2'), key).to.equal('');
  });

  it('set warns of a password in a partial layer if another prefix encrypts that path', async () => {
    await setRecipients('/production/', first);
    await errorsOf('policy', 'set', '/canary/', '--partial');
    expect(await errorsOf('set', '/canary/db/password', 'hunter2')).to.include('looks like a secret');
  });

  slow.it('policy set names the other prefixes in which a dropped recipient remains', async () => {
    const { recipient } = await generateKeyPair();
    for (const prefix of ['/main/', '/trial/']) await setRecipients(prefix, recipient);
    expect(await setRecipients('/main/', first)).to.include('can still read new secrets in "/trial/";');
    expect(await setRecipients('/trial/', first)).not.to.include('can still read');
  });

  const importInto = (prefix: string, name: string, text: string) =>
    errorsOf('import', cluster.write(name, text), '--prefix', prefix);

  long.it('the remedy for a secret in a list applies to the key of the whole list', async () => {
    for (const prefix of ['/list/', '/list-copy/']) await setRecipients(prefix, first);
    const importPassword = (password: string) =>
      importInto('/list/', 'app.yaml', `db: [{ name: a, password: "${password}" }]`);
    expect(await importPassword('')).to.include('raftline edit /list/db');
    expect(await importPassword('hunter2')).to.equal('');
    expect(await importPassword('changeme')).to.include('raftline rollback /list/db --rev');
    expect(await errorsOf('promote', '/list/', '/list-copy/'))
      .to.include('the whole JSON value')
      .and.not.include('raftline set');
  });

  slow.it(
    'without --prune, an item without a name keeps its secret when its URL changes, with a warning',
    async () => {
      await setRecipients('/url/', first);
      await importInto('/url/', 'app.properties', 'db[0].url=jdbc:one\ndb[0].password=hunter2');
      const { value } = await cluster.client().get('/url/db[0]/password');
      expect(await importInto('/url/', 'app.properties', 'db[0].url=jdbc:one?ssl')).to.include(
        'leaves the secret "/url/db[0]/password" in place',
      );
      expect(await cluster.client().get('/url/db[0]/password')).to.include({ value });
    },
  );

  slow.it('set warns of ciphertext, unless the key has it already', async () => {
    await setRecipients('/pasted/', first);
    await errorsOf('set', '/pasted/db', '{"password":"hunter2","pool":1}');
    const value = `${(await cluster.client().get('/pasted/db')).value}`.replace('"pool":1', '"pool":2');
    expect(await errorsOf('set', '/pasted/db', value)).to.equal('');
    expect(await errorsOf('set', '/pasted/mail', value)).to.include(
      '"/pasted/mail/password" may not be for the recipients',
    );
  });

  slow.it('the console names the command that rolls a secret back', async () => {
    await setRecipients('/undone/', first);
    const { rev } = await cluster.client().set('/undone/db/password', 'old');
    await errorsOf('set', '/undone/db/password', 'new');
    const preview = await createBackend(() => cluster.client()).planRollback({
      path: '/undone/',
      isPrefix: true,
      rev,
    });
    expect(preview.leftAlone).to.equal('1 encrypted key (db/password) left alone');
    expect(preview.warnings.join()).to.include('raftline rollback --include-encrypted');
  });

  it('get warns that it prints ciphertext, unless it is quiet', async () => {
    await setRecipients('/read/', first);
    await errorsOf('set', '/read/db/password', 'hunter2');
    expect(await errorsOf('get', '/read/db/password')).to.match(
      /get: warning: .*"\/read\/db\/password".*--identity/,
    );
    expect(await errorsOf('get', '/read/db/password', '--quiet')).to.equal('');
  });
});
