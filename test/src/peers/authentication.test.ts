import { writeFileSync } from 'node:fs';
import { expect } from 'chai';
import { Security, type SecurityOptions } from '../../../src/net/security.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { LineClient, type Reply } from '../../../tools/shared/line-client.ts';
import { TestCertificates } from '../../shared/certificates.ts';
import { eventually, retryUntilFinal } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const IDS = ['n1', 'n2', 'n3'] as const;
const SECRET = 'the secret of this cluster';

describe('peer authentication', () => {
  let certificates: TestCertificates;
  let secretFile: string;

  before(async () => {
    certificates = await TestCertificates.make();
    secretFile = certificates.path('secret');
    writeFileSync(secretFile, `${SECRET}\n`);
  });
  after(() => certificates.remove());

  /** The secret in a file, as a node has it. */
  function secretIn(file: string) {
    return new Security('n2', { secretFile: file }).secret;
  }

  /** Starts three nodes, and makes a cluster of them. */
  async function start(
    options: (id: string) => SecurityOptions,
    transport: 'lines' | 'grpc',
    connect = LineClient.connect,
  ): Promise<TestCluster> {
    const cluster = new TestCluster();
    cluster.connect = connect;
    for (const id of IDS) await cluster.start(id, { transport, security: new Security(id, options(id)) });
    await cluster.initialise(...IDS);
    return cluster;
  }

  /** Sends a handshake message, and returns the reply. After a rejection, waits for the connection to close. */
  async function handshakeReply(client: LineClient, hello: object): Promise<Reply> {
    client.send(hello);
    const reply = await client.readReply();
    if (!reply.ok) await client.waitForClose();
    return reply;
  }

  it('a secret file may hold several secrets: the first is used for signing, and all are accepted', () => {
    const [old, oldAndNew, next] = ['old', 'both', 'next'].map(name => certificates.path(name)) as [
      string,
      string,
      string,
    ];
    writeFileSync(old, 'an old secret of the cluster');
    writeFileSync(oldAndNew, 'a new secret of the cluster\r\nan old secret of the cluster\n');
    writeFileSync(next, 'a new secret of the cluster\n');
    const [before, duringRotation, after] = [old, oldAndNew, next].map(secretIn);
    const accepts = (verifier: typeof before, signer: typeof before) =>
      verifier?.verify({ ...signer?.sign({}) }) !== undefined;
    expect([
      accepts(duringRotation, before),
      accepts(duringRotation, after),
      accepts(after, duringRotation),
    ]).to.not.include(false);
    expect([accepts(before, duringRotation), accepts(before, after), accepts(after, before)]).to.not.include(
      true,
    );
  });

  it('a secret is independent of the file’s encoding, line endings and comments', () => {
    const text = `# of this cluster since March\n${SECRET}\n`;
    const variants = [
      `\ufeff${text}`,
      text.trimEnd(),
      text.replaceAll('\n', '\r\n'),
      Buffer.from(`\ufeff${text}`, 'utf16le'),
    ];
    const signed = secretIn(secretFile)?.sign({});
    for (const [index, content] of variants.entries()) {
      const file = certificates.path(`saved-${index}`);
      writeFileSync(file, content);
      const secret = secretIn(file);
      expect(secret?.verify({ ...signed }), String(content)).to.deep.equal({});
      expect(secret?.sign({})).to.deep.equal(signed);
    }
  });

  for (const [title, content, message] of [
    [
      'only comments',
      '# of this cluster since March\n',
      ' cannot be used: it has no secret; a secret is a line of at least',
    ],
    ['a short line', `${SECRET}\nsecret`, ', line 2, is too short: a secret is a line of at least'],
    [
      'a key in PEM format',
      '-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEIA',
      ', line 1, belongs to a key or a certificate',
    ],
    ['only a ruler', `#${'-'.repeat(40)}\n`, ' cannot be used: it has no secret'],
    ['too few random bytes', Buffer.from([0xff, 0x01, 0x9c, 0x41]), ', line 1, is too short'],
  ] as const)
    it(`a secret file with ${title} is rejected`, () => {
      const file = certificates.path('wrong');
      writeFileSync(file, content);
      expect(() => secretIn(file)).to.throw(`${file}${message}`);
    });

  long.it('a node keeps serving after handshakes with malformed or deeply nested fields', async () => {
    const deeplyNested = '['.repeat(50_000) + ']'.repeat(50_000);
    for (const security of [undefined, certificates.security('n1'), new Security('n1', { secretFile })]) {
      const cluster = new TestCluster();
      const isSecured = security?.tls !== undefined;
      if (isSecured) cluster.connect = address => certificates.connect(address);
      const [address, other] = [await freeAddress(), await freeAddress()];
      const nodes = [
        { id: 'n1', address },
        { id: 'n2', address: other },
      ];
      try {
        await cluster.start('n1', { nodes, listen: parseAddress(address), ...(security && { security }) });
        const { cluster: name } = await cluster.status('n1');
        const validHandshake = {
          protocol: 1,
          cluster: name,
          from: 'n2',
          to: 'n1',
          level: 99,
          member: 0,
          instance: 'x',
        };
        const send = async (field: string, content: string) => {
          const others = Object.entries({ ...validHandshake, address: other }).filter(
            ([name]) => name !== field,
          );
          const client = await cluster.connect(address);
          const hello = JSON.stringify(Object.fromEntries(others)).slice(1, -1);
          client.send(`{"op":"peer",${hello},"${field}":${content}}`);
          await client.readReply();
          await client.close();
        };
        const fields = [...Object.keys(validHandshake), 'asks', 'address', 'nonce', 'statement', 'origin'];
        await Promise.all(
          fields.flatMap(field =>
            ['{"toString":1,"valueOf":1}', deeplyNested].map(content => send(field, content)),
          ),
        );
        expect(await cluster.request('n1', { op: 'ping' })).to.include({ ok: true });
      } finally {
        await cluster.close();
      }
    }
  });

  it('status names a node that is not trusted, with the reason', async () => {
    const untrustedCertificates = await TestCertificates.make();
    const cluster = new TestCluster();
    cluster.connect = address => certificates.connect(address);
    const nodes = [
      { id: 'n1', address: await freeAddress() },
      { id: 'n2', address: await freeAddress() },
    ];
    try {
      for (const [index, issuer] of [certificates, untrustedCertificates].entries()) {
        const { id = '', address = '' } = nodes[index] ?? {};
        await cluster.start(id, { nodes, listen: parseAddress(address), security: issuer.security(id) });
      }
      const message = `n2 at ${nodes[1]?.address} is not trusted: its certificate is not signed by the CA in --tls-ca`;
      await eventually(
        'n1 reports the untrusted node',
        async () => (await cluster.status('n1')).notice === message,
      );
    } finally {
      await cluster.close();
      untrustedCertificates.remove();
    }
  });

  it('status names both nodes when their secrets differ', async () => {
    const other = certificates.path('another');
    writeFileSync(other, 'the secret of another cluster\n');
    const cluster = new TestCluster();
    const nodes = [
      { id: 'n1', address: await freeAddress() },
      { id: 'n2', address: await freeAddress() },
    ];
    try {
      for (const [index, file] of [secretFile, other].entries()) {
        const { id = '', address = '' } = nodes[index] ?? {};
        const security = new Security(id, { secretFile: file });
        await cluster.start(id, { nodes, listen: parseAddress(address), security });
      }
      const message = 'n1 and n2 have different secrets: start both with the same --secret-file';
      for (const id of ['n1', 'n2'])
        await eventually(`${id} reports the different secrets`, async () =>
          (await cluster.status(id)).notice?.includes(message),
        );
    } finally {
      await cluster.close();
    }
  });

  for (const transport of ['lines', 'grpc'] as const) {
    describe(`over ${transport}`, () => {
      describe('with certificates', () => {
        let cluster: TestCluster;
        const connectAs = (name?: string) => (address: string) => certificates.connect(address, name);

        before(async () => {
          cluster = await start(id => ({ tls: certificates.files(id) }), transport, connectAs());
        });
        after(() => cluster.close());

        long.unless(transport === 'lines')(
          'nodes with certificates form a cluster, and forward requests',
          async () => {
            for (const id of IDS) expect(await cluster.set(id, `/${id}`, '1')).to.include({ ok: true });
            await cluster.waitForEqualState(...IDS);
          },
        );

        if (transport === 'grpc') return;

        it('a handshake as n2 is accepted only with the certificate of n2', async () => {
          const { cluster: name } = await cluster.status('n1');
          const hello = { op: 'peer', protocol: 1, cluster: name, from: 'n2', to: 'n1', level: 99 };
          for (const caller of [undefined, 'admin', 'n3']) {
            const client = await certificates.connect(cluster.address('n1'), caller);
            expect((await handshakeReply(client, hello)).error?.code, caller).to.equal('UNAUTHENTICATED');
          }
          const client = await certificates.connect(cluster.address('n1'), 'n2');
          expect(await handshakeReply(client, hello)).to.include({ ok: true });
          await client.close();
        });
      });

      describe('with a secret', () => {
        let cluster: TestCluster;

        before(async () => {
          cluster = await start(() => ({ secretFile }), transport);
        });
        after(() => cluster.close());

        it('nodes with a common secret form a cluster, and forward requests', async () => {
          for (const id of IDS) expect(await cluster.set(id, `/${id}`, '1')).to.include({ ok: true });
          await cluster.waitForEqualState(...IDS);
        });

        if (transport === 'grpc') return;

        it('a handshake is rejected if it lacks the secret, is replayed, or comes from another cluster', async () => {
          const { cluster: name } = await cluster.status('n1');
          const nonce = 'a nonce of the caller';
          const hello = { op: 'peer', protocol: 1, cluster: name, from: 'n2', to: 'n1', level: 99, nonce };
          const secret = secretIn(secretFile);
          const rejections: [string, (challenge: string) => object][] = [
            ['nothing is proved', () => ({ ...hello, nonce: undefined })],
            ['nothing is signed', () => ({ op: 'peer', statement: JSON.stringify(hello), mac: '' })],
            ['another challenge', () => ({ op: 'peer', ...secret?.sign({ ...hello, challenge: 'old' }) })],
            [
              'the secret of another cluster',
              challenge => {
                const other = certificates.path('other');
                writeFileSync(other, 'the secret of another one\n');
                const otherSecret = secretIn(other);
                return { op: 'peer', ...otherSecret?.sign({ ...hello, challenge }) };
              },
            ],
            [
              'an answer of a node',
              challenge => ({ op: 'peer', ...secret?.sign({ op: 'welcome', challenge }) }),
            ],
          ];
          for (const [description, proof] of rejections) {
            const client = await LineClient.connect(cluster.address('n1'));
            const { challenge } = await client.request(hello);
            expect(challenge).to.be.a('string');
            expect((await handshakeReply(client, proof(challenge))).error?.code, description).to.equal(
              'UNAUTHENTICATED',
            );
          }
          const client = await LineClient.connect(cluster.address('n1'));
          const { challenge } = await client.request(hello);
          const proof = { op: 'peer', ...secret?.sign({ ...hello, challenge }) };
          const welcome = await client.request(proof);
          expect(welcome).to.include({ ok: true, node: 'n1' });
          expect(secret?.verify(welcome)).to.include({ op: 'welcome', nonce });
          await client.close();
          // A node connects to an impostor, which relays the signature to n1 to authenticate as that node.
          for (const [to, code] of [
            ['n9', 'UNAUTHENTICATED'],
            ['n1', undefined],
          ]) {
            const relay = await LineClient.connect(cluster.address('n1'));
            const statusHandshake = { op: 'peer', protocol: 1, from: 'n2', to, asks: true, nonce };
            const { challenge: newChallenge } = await relay.request(statusHandshake);
            relay.send({ op: 'peer', ...secret?.sign({ ...statusHandshake, challenge: newChallenge }) });
            expect((await relay.readReply()).error?.code, `meant for ${to}`).to.equal(code);
            await relay.close();
          }
          // A replay of the recorded handshake is rejected.
          const secondClient = await LineClient.connect(cluster.address('n1'));
          await secondClient.request(hello);
          expect((await handshakeReply(secondClient, proof)).error?.code).to.equal('UNAUTHENTICATED');
        });
      });

      long.it(
        'a running cluster can move from no authentication to a secret, and then to certificates, without downtime',
        async function () {
          this.timeout(120_000);
          const cluster = await start(() => ({}), transport);
          const steps: ((id: string) => SecurityOptions)[] = [
            () => ({ secretFile, isInsecure: true }),
            () => ({ secretFile }),
            id => ({ secretFile, tls: { ...certificates.files(id), isOptional: true } }),
            id => ({ tls: certificates.files(id) }),
          ];
          try {
            let count = 0;
            for (const [step, options] of steps.entries()) {
              if (step === 3)
                cluster.connect = address =>
                  certificates.connect(address).catch(() => LineClient.connect(address));
              for (const id of IDS) {
                await cluster.stop(id);
                await cluster.start(id, { transport, security: new Security(id, options(id)) });
                const leader = await cluster.leader();
                count += 1;
                // The restart may have started an election.
                const write = { op: 'set', key: '/count', value: String(count) };
                const reply = await retryUntilFinal(
                  (to, request) => cluster.request(to, request),
                  leader,
                  write,
                );
                expect(reply, `step ${step}, ${id}`).to.include({ ok: true });
                await cluster.waitForEqualState(...IDS);
              }
            }
          } finally {
            await cluster.close();
          }
        },
      );
    });
  }
});
