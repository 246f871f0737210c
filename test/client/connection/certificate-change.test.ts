import { copyFileSync } from 'node:fs';
import { expect } from 'chai';
import { type Client, type ClientOptions, connect } from '../../../client/client.ts';
import type { LineClient } from '../../../tools/shared/line-client.ts';
import { TestCertificates } from '../../shared/certificates.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { ANY_PORT, TestCluster } from '../../shared/test-cluster.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';
import { closeAfterEach } from '../closing.ts';

long.describe('a client whose certificate files are replaced by those of another user', () => {
  const cluster = new TestCluster();
  const closeLater = closeAfterEach();
  collectProcessWarnings(/is denied|is allowed again/);
  let certificates: TestCertificates;
  let admin: LineClient;

  async function operate(request: object): Promise<void> {
    expect(await admin.request(request)).to.include({ ok: true });
  }

  /** The old user is `app`, and the new one is `admin`, who may not use its sessions or leases. */
  function install(user: string, parts: readonly ('cert' | 'key')[] = ['cert', 'key']): void {
    for (const part of parts) copyFileSync(certificates.files(user)[part], cluster.path(part));
  }

  const removeOldUser = () => operate({ op: 'remove-user', user: 'app' });
  const codeOf = (call: Promise<unknown>) =>
    call.then(
      () => 'served',
      ({ code }) => code,
    );

  before(async () => {
    certificates = await TestCertificates.make();
    cluster.connect = address => certificates.connect(address, 'n1');
    const security = certificates.security('n1', { clientAuth: true });
    await cluster.bootstrap({ nodes: 1, grpcListen: ANY_PORT, security });
    admin = await cluster.connect(cluster.address('n1'));
    await operate({ op: 'set-role', role: 'web', read: ['/'], write: ['/'] });
    await operate({ op: 'set-user', user: 'root', hash: cheapHash('secret'), all: true });
    await operate({ op: 'set-user', user: 'admin', roles: ['web'] });
    await operate({ op: 'access', on: true });
  });
  beforeEach(async () => {
    await operate({ op: 'set-user', user: 'app', roles: ['web'] });
    await operate({ op: 'remove', prefix: '/app/' });
    install('app');
    process.env.RAFTLINE_TLS_CA = certificates.path('ca.crt');
    process.env.RAFTLINE_TLS_CERT = cluster.path('cert');
    process.env.RAFTLINE_TLS_KEY = cluster.path('key');
  });
  afterEach(() => {
    for (const part of ['CA', 'CERT', 'KEY']) delete process.env[`RAFTLINE_TLS_${part}`];
  });
  after(async () => {
    await admin.close();
    await cluster.close();
    certificates.remove();
  });

  for (const scheme of ['raftlines', 'grpcs']) {
    function start(options: ClientOptions = {}): { client: Client; connections: () => number } {
      const { address, grpcAddress } = cluster.node('n1').running ?? {};
      const target = `${scheme}://${scheme === 'grpcs' ? grpcAddress : address}`;
      const client = closeLater(connect(target, { timeout: 60_000, ...options }));
      let count = 0;
      client.on('connected', () => count++);
      return { client, connections: () => count };
    }

    it(`no call fails when the old user is removed, and each write is applied once, over ${scheme}`, async () => {
      const { client, connections } = start();
      await client.add('/app/count', 1);
      install('admin');
      await client.add('/app/count', 1);
      expect(connections(), 'the connections while the old user exists').to.equal(1);
      await removeOldUser();
      await Promise.all(Array.from({ length: 20 }, () => client.add('/app/count', 1)));
      expect(await client.get('/app/count')).to.include({ value: '22' });
      expect(connections(), 'the connections').to.equal(2);
    });

    it(`a view goes on when the old user is removed, over ${scheme}`, async () => {
      const settings = start().client.settings('/app/', { size: 0 });
      await settings.$ready;
      await eventually('the view watches', async () => (await cluster.status('n1')).watches > 0);
      install('admin');
      await removeOldUser();
      await operate({ op: 'set', key: '/app/size', value: '1' });
      await eventually('the view has the new size', () => settings.size === 1);
    });

    it(`a view outlasts files that are replaced late, over ${scheme}`, async () => {
      const settings = start().client.settings('/app/', { size: 0 });
      await settings.$ready;
      await removeOldUser();
      await eventually('the denial is reported', () => settings.$failure !== undefined);
      install('admin');
      await operate({ op: 'set', key: '/app/size', value: '1' });
      await eventually('the view has the new size', () => settings.size === 1);
    });

    it(`an instance is registered again as the new user, over ${scheme}`, async () => {
      const { client } = start();
      const registration = await client.register('web', { id: scheme, address: 'web:80' }, { ttl: 2 });
      const leaseOf = async () => (await admin.request({ op: 'get', key: registration.key })).lease;
      const oldLease = await leaseOf();
      install('admin');
      await removeOldUser();
      await eventually('the key has a new lease', async () => ((await leaseOf()) || oldLease) !== oldLease);
    });

    it(`calls fail on the old connection until both files are replaced, over ${scheme}`, async () => {
      const { client, connections } = start();
      await client.get('/app/size');
      await removeOldUser();
      expect(await codeOf(client.get('/app/size'))).to.equal('UNAUTHENTICATED');
      install('admin', ['cert']);
      expect(await codeOf(client.get('/app/size'))).to.equal('UNAUTHENTICATED');
      expect(connections(), 'the connections').to.equal(1);
      install('admin', ['key']);
      expect(await codeOf(client.get('/app/size'))).to.equal('served');
    });

    it(`a client that has never been served is served once its files are replaced, over ${scheme}`, async () => {
      await removeOldUser();
      const { client } = start();
      expect(await codeOf(client.add('/app/count', 1))).to.equal('UNAUTHENTICATED');
      install('admin');
      await client.add('/app/count', 1);
      expect(await client.get('/app/count')).to.include({ value: '1' });
    });

    it(`a refused client does not take the files that the variables name for a later client, over ${scheme}`, async () => {
      const { client } = start();
      await client.get('/app/size');
      const { cert, key } = certificates.files('admin');
      Object.assign(process.env, { RAFTLINE_TLS_CERT: cert, RAFTLINE_TLS_KEY: key });
      await removeOldUser();
      expect(await codeOf(client.get('/app/size'))).to.equal('UNAUTHENTICATED');
      expect(await codeOf(start().client.get('/app/size'))).to.equal('served');
    });
  }
});
