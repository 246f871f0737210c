import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { expect } from 'chai';
import { Account } from '../../../server/memory/ledger.ts';
import { Security } from '../../../server/net/security.ts';
import { TLS_HANDSHAKE } from '../../../server/net/tls.ts';
import { fingerprintOf, VerifiedPasswords } from '../../../server/net/verified-passwords.ts';
import { dialLines } from '../../../server/peers/outgoing-lines.ts';
import { PasswordSharing } from '../../../server/peers/password-sharing.ts';
import { systemPlatform } from '../../../src/ports/platform.ts';
import { TestCertificates } from '../../shared/certificates.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';
import { ANY_PORT, TestCluster } from '../../shared/test-cluster.ts';
import { sendHttp } from '../api/http/http-client.ts';

// biome-ignore lint/suspicious/noExplicitAny: partial fakes
type Any = any;

const SECRET = 'the secret of this cluster';
const OTHER_SECRET = 'quite another secret';

describe('the passwords message', () => {
  const files = TestCluster.forEachTest();
  const REMOTE = '10.0.0.2';
  const fingerprint = fingerprintOf('password', 'hash');

  /** A node whose users have these hashes. */
  function createNode(secrets?: string, hashes = ['hash']) {
    const passwords = new VerifiedPasswords(
      () => ({ users: () => hashes.map(hash => [hash, { hash }]) }) as Any,
    );
    const { secret } = new Security('n1', secrets ? { secretFile: files.write('secret', secrets) } : {});
    const sharing = new PasswordSharing(passwords, secret);
    const sendAll = (host: string, link = {}) => {
      const headers: Any[] = [];
      const send = ({ header }: Any) => headers.push(header);
      sharing.send({ isUp: true, send, ...link } as Any, `${host}:7001`);
      return headers;
    };
    return { passwords, sharing, sendAll };
  }

  function sent(secrets: string | undefined, host: string, link = {}) {
    const { passwords, sendAll } = createNode(secrets);
    passwords.add('hash', fingerprint);
    return sendAll(host, link);
  }

  function isAccepted([header]: Any[], secrets: string | undefined, remoteAddress: string) {
    const { passwords, sharing } = createNode(secrets);
    sharing.receive(header, { remoteAddress } as Any);
    return passwords.matches('hash', fingerprint);
  }

  it('is not sent to a version that does not know it', () => {
    expect(sent(SECRET, REMOTE, { isUp: false, isEncrypted: true })).to.deep.equal([]);
  });

  it('is readable only with one of the secrets, if the link has no TLS', () => {
    const message = sent(SECRET, REMOTE);
    expect(message[0].content + atob(message[0].content)).not.to.include(fingerprint);
    expect({
      duringRotation: isAccepted(message, `${OTHER_SECRET}\n${SECRET}`, REMOTE),
      otherSecret: isAccepted(message, OTHER_SECRET, REMOTE),
      noSecret: isAccepted(message, undefined, '127.0.0.1'),
    }).to.deep.equal({ duringRotation: true, otherSecret: false, noSecret: false });
  });

  it('stays on one machine, if the nodes have neither TLS nor a secret', () => {
    expect(sent(undefined, REMOTE)).to.deep.equal([]);
    const message = sent(undefined, '127.0.0.1');
    expect({
      local: isAccepted(message, undefined, '127.0.0.1'),
      remote: isAccepted(message, undefined, REMOTE),
      atNodeWithSecret: isAccepted(message, SECRET, '127.0.0.1'),
    }).to.deep.equal({ local: true, remote: false, atNodeWithSecret: false });
  });

  it('is due once for a password, however many clients log in with it', () => {
    const { passwords } = createNode();
    const announced: unknown[] = [];
    passwords.onVerified = entry => announced.push(entry);
    for (let login = 0; login < 3; login += 1) passwords.add('hash', fingerprint);
    expect(announced).to.deep.equal([['hash', fingerprint]]);
  });

  it('reaches another machine over TLS, without a secret', () => {
    const [header] = sent(undefined, REMOTE, { isEncrypted: true });
    const { passwords, sharing } = createNode();
    sharing.receive(header, { remoteAddress: REMOTE, encrypted: true } as Any);
    expect(passwords.matches('hash', fingerprint)).to.equal(true);
  });

  it('is ignored if it is malformed', () => {
    for (const content of [undefined, '', '{}', 'null', '[1,["hash"],["hash","short"]]'])
      for (const secret of [undefined, SECRET])
        expect(isAccepted([{ content }], secret, '127.0.0.1')).to.equal(false);
  });

  it('carries every current password in several frames, and no replaced one', () => {
    const hashes = Array.from({ length: 600 }, (_, n) => `hash ${n}`);
    const { passwords, sendAll } = createNode(undefined, hashes);
    for (const hash of hashes) passwords.add(hash, fingerprint);
    for (let n = 0; n < 11_000; n += 1) passwords.add(`replaced ${n}`, fingerprint);
    expect(passwords.has('replaced 0'), 'a full table drops it').to.equal(false);
    const frames = sendAll('127.0.0.1').map(({ content }) => JSON.parse(content));
    expect(frames).to.have.length(3);
    expect(frames.flat().map(([hash]) => hash)).to.deep.equal(hashes);
  });
});

describe(
  'verified passwords in a cluster',
  simulated(() => {
    const cluster = TestCluster.forEachTest();
    const HASH_MS = 190;

    beforeEach(async () => {
      const secretFile = cluster.write('secret', SECRET);
      const ids = ['n1', 'n2', 'n3'];
      for (const id of ids)
        await cluster.start(id, { http: ANY_PORT, security: new Security(id, { secretFile }) });
      await cluster.initialise(...ids);
    });

    async function logIn(id: string, password: string) {
      const startedAt = now();
      const { ok } = await cluster.request(id, { op: 'auth', user: 'app', password });
      return { ok, isHashed: now() - startedAt >= HASH_MS };
    }

    async function change(request: object) {
      expect(await cluster.request('n1', { user: 'app', ...request })).to.include({ ok: true });
      await advance(100);
    }

    async function restart(id: string) {
      await cluster.node(id).restart();
      await advance(1_000);
    }

    slow.it('after all nodes were down at once, only one of them hashes a password', async () => {
      await change({ op: 'set-user', password: 'first' });
      for (const node of cluster.nodes) node.kill();
      for (const node of cluster.nodes) await node.start();
      await advance(3_000);
      expect(await logIn('n2', 'first')).to.deep.equal({ ok: true, isHashed: true });
      await advance(10);
      for (const id of cluster.ids)
        expect(await logIn(id, 'first'), id).to.deep.equal({ ok: true, isHashed: false });
    });

    long.it(
      'no node accepts a replaced password or a removed user, even if it was down at the time',
      async () => {
        await change({ op: 'set-user', password: 'first' });
        await cluster.stop('n3');
        await change({ op: 'set-user', password: 'second' });
        await restart('n3');
        for (const id of cluster.ids) {
          expect(await logIn(id, 'first'), id).to.deep.equal({ ok: false, isHashed: true });
          expect(await logIn(id, 'second'), id).to.deep.equal({ ok: true, isHashed: false });
        }
        await change({ op: 'remove-user' });
        for (const id of cluster.ids) expect(await logIn(id, 'second'), id).to.include({ ok: false });
      },
    );

    long.it('a fingerprint is no password, and is in no data directory or backup', async () => {
      const hash = cheapHash('first');
      const fingerprint = fingerprintOf('first', hash);
      await change({ op: 'set-user', hash });
      expect(await logIn('n1', 'first')).to.include({ ok: true });
      expect(await logIn('n2', fingerprint)).to.include({ ok: false });
      await cluster.request('n2', { op: 'snapshot' });
      await cluster.run('backup', cluster.path('backup.ndjson'));
      for (const directory of [cluster.temporaryDirectory, ...cluster.nodes.map(node => node.directory)]) {
        const files = readdirSync(directory, { recursive: true, withFileTypes: true }).filter(file =>
          file.isFile(),
        );
        const text = files.map(file => readFileSync(join(file.parentPath, file.name), 'utf8')).join();
        expect(text).to.include(hash).and.not.to.include(fingerprint);
      }
    });

    long.it('logins that reach a restarted node before its peers do are not hashed one by one', async () => {
      const users = Array.from({ length: 10 }, (_, n) => `app${n}`);
      for (const user of users) await cluster.request('n1', { op: 'set-user', user, password: user });
      const [, follower = ''] = await cluster.idsFromLeader();
      await cluster.stop(follower);
      cluster.delay(follower, 20);
      await cluster.node(follower).start();
      const startedAt = now();
      const logins = users.map(user => cluster.request(follower, { op: 'auth', user, password: user }));
      for (const login of logins) expect(await login).to.include({ ok: true });
      expect(now() - startedAt).to.be.within(HASH_MS, 3 * HASH_MS);
      await advance(1_000); // A node that stops during a handshake makes its peer log a warning.
    });

    long.it(
      'no password is hashed again if each node stops as soon as the previous one is ready',
      async () => {
        await change({ op: 'set-user', password: 'first' });
        for (const id of cluster.ids) cluster.delay(id, 5);
        for (const id of [...cluster.ids, ...cluster.ids]) {
          await cluster.node(id).restart();
          while ((await sendHttp(cluster.httpAddress(id), '/readyz')).status !== 200) await advance(1);
          expect(await logIn(id, 'first'), id).to.deep.equal({ ok: true, isHashed: false });
        }
      },
    );

    long.it('200 users keep their locks through a rolling restart, and a crash after it', async () => {
      const users = Array.from({ length: 200 }, (_, n) => `app${n}`);
      for (const user of users)
        await cluster.request('n1', { op: 'set-user', user, password: user, all: true });
      await cluster.client(cluster.ids, { user: 'app0', password: 'app0' }).request('access', { on: true });
      const clients = users.map(user => cluster.client(cluster.ids, { user, password: user, shuffle: true }));
      const locks = await Promise.all(clients.map((client, n) => client.lock(`job${n}`)));
      for (const id of cluster.ids)
        await Promise.all([restart(id), ...clients.map(client => client.get('/a'))]);
      cluster.node('n1').kill();
      await advance(11_000);
      expect(locks.filter(lock => !lock.isHeld).map(({ name }) => name)).to.deep.equal([]);
    });
  }),
);

describe('verified passwords over TLS', () => {
  const cluster = TestCluster.forEachTest();
  let certificates: TestCertificates;

  before(async () => {
    certificates = await TestCertificates.make();
  });
  after(() => certificates.remove());

  slow.it('a link that has fallen back to plaintext does not count as encrypted', async () => {
    const peer = createServer(socket =>
      socket
        .on('error', () => {})
        .once('data', data =>
          data[0] === TLS_HANDSHAKE
            ? socket.end('{"ok":false}\n')
            : socket.write('{"ok":true,"incarnation":"first"}\n'),
        ),
    );
    await once(peer.listen(0, '127.0.0.1'), 'listening');
    const security = certificates.security('n1', { isOptional: true });
    const link = dialLines({ platform: systemPlatform, security })(
      { id: 'n2', address: `127.0.0.1:${(peer.address() as AddressInfo).port}` },
      { op: 'peer', protocol: 1, cluster: 'c', from: 'n1', to: 'n2' },
      { onUp() {}, onDown() {}, onReply() {} },
      new Account(1_048_576),
    );
    try {
      expect(link.isEncrypted, 'in its first attempt').to.equal(true);
      await eventually('it is up', () => link.isUp);
      expect(link.isEncrypted).to.equal(false);
    } finally {
      link.close();
      await once(peer.close(), 'close');
    }
  });

  for (const transport of ['lines', 'grpc'] as const)
    long.it(`a restarted node gets them over ${transport}, and hashes nothing`, async () => {
      let hashCount = 0;
      const scrypt: typeof systemPlatform.scrypt = (...args) => {
        hashCount += 1;
        return systemPlatform.scrypt(...args);
      };
      const platform = { ...systemPlatform, scrypt };
      const login = { op: 'auth', user: 'app', password: 'first' };
      cluster.connect = address => certificates.connect(address);
      await cluster.bootstrapPinned(2, id => ({ transport, platform, security: certificates.security(id) }));
      await cluster.request('n1', { op: 'set-user', user: 'app', hash: cheapHash('first') });
      await cluster.request('n1', login);
      await cluster.node('n2').restart();
      // The entry follows the passwords on the same connection.
      await cluster.request('n1', { op: 'set', key: '/a', value: '', timeout: 60_000 });
      await cluster.waitForEqualState('n1', 'n2');
      expect(await cluster.request('n2', login)).to.include({ ok: true });
      expect(hashCount).to.equal(1);
    });
});
