import { addEventsListener } from '../../../server/ports/events.ts';
import 'reflect-metadata';
import { webcrypto } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { ExtendedKeyUsage } from '@peculiar/x509';
import { expect } from 'chai';
import { Security } from '../../../server/net/security.ts';
import { eventually } from '../../shared/cluster.ts';
import { issueCertificate } from '../../shared/issue-certificate.ts';
import { long } from '../../shared/long.ts';
import { runInProcess } from '../../shared/program.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { startPair } from './handshake-helpers.ts';

type Options = NonNullable<Parameters<typeof issueCertificate>[1]>;

const rsaKeys = (modulusLength: number, hash: string) =>
  webcrypto.subtle.generateKey(
    { name: 'RSASSA-PKCS1-v1_5', modulusLength, publicExponent: new Uint8Array([1, 0, 1]), hash },
    true,
    ['sign', 'verify'],
  );

long.describe('a node with a certificate that fails verification', () => {
  const cluster = TestCluster.forEachTest();
  const log: string[] = [];
  let stopListening: () => void;

  beforeEach(() => {
    log.length = 0;
    stopListening = addEventsListener(({ node, message }) => log.push(`${node}: ${message}`));
  });
  afterEach(() => stopListening());

  /** Starts n1 with a good certificate, and n2 with one that has these options. Both trust both CAs. */
  async function start(options: Options, authorityOptions: Options = {}): Promise<void> {
    const good = await issueCertificate('good', { isAuthority: true });
    const other = await issueCertificate('other', { isAuthority: true, ...authorityOptions });
    const ca = cluster.path('ca.crt');
    writeFileSync(ca, good.cert + other.cert);
    const securityOf = async (id: string, own: Options) => {
      const issued = await issueCertificate(id, { nodes: [id], ...own });
      const [cert, key] = [cluster.write(`${id}.crt`, issued.cert), cluster.write(`${id}.key`, issued.key)];
      return new Security(id, { tls: { cert, key, ca } });
    };
    const security = await securityOf('n2', { issuer: other, ...options });
    await startPair(cluster, await securityOf('n1', { issuer: good }), security);
  }

  function expectLogged(id: string, text: string): Promise<void> {
    return eventually(
      () => `${id} logs "${text}", and not only:\n${log.join('\n')}`,
      () => log.some(line => line.startsWith(`${id}: `) && line.includes(text)),
    );
  }

  it('learns that it lacks the usage clientAuth', async () => {
    await start({ usages: [ExtendedKeyUsage.serverAuth] });
    await expectLogged('n2', 'the certificate of n2 or its CA lacks the usage clientAuth');
  });

  it('is reported to lack the usage serverAuth, by a peer and by a client', async () => {
    await start({ usages: [ExtendedKeyUsage.clientAuth] });
    await expectLogged('n1', 'its certificate or its CA lacks the usage serverAuth');
    expect(await clientError()).to.include('lacks the usage serverAuth');
  });

  it('learns that its certificate has expired', async () => {
    await start({ from: -9, to: -1 });
    await expectLogged('n2', 'the certificate of n2 or its CA has expired');
  });

  it('starts with a weak CA, which it, its peer and a client name as the cause', async () => {
    await start({}, { keys: await rsaKeys(1_024, 'SHA-256') });
    await expectLogged('n2', 'the TLS certificate of n2 or its CA is too weak');
    await expectLogged('n1', 'if its certificate or its CA is too weak');
    expect(await clientError()).to.include('if its certificate or its CA is too weak');
  });

  it('learns that a signature with SHA-1 is too weak', async () => {
    await start({}, { keys: await rsaKeys(2_048, 'SHA-1') });
    await expectLogged('n2', 'too weak');
    await expectLogged('n1', 'too weak');
  });

  async function clientError(): Promise<string> {
    const tls = ['--tls-ca', cluster.path('ca.crt')];
    return (await runInProcess(['get', '/', '--address', cluster.address('n2'), '--timeout', '1s', ...tls]))
      .err;
  }
});
