import { writeFileSync } from 'node:fs';
import { expect } from 'chai';
import { Security, type SecurityOptions } from '../../../server/net/security.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { TestCertificates } from '../../shared/certificates.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { handshakeReply, sendMalformedHandshakes, startPair } from './handshake-helpers.ts';

const IDS = ['n1', 'n2', 'n3'] as const;
const SECRET = 'the secret of this cluster';

describe('peer authentication with certificates, or over gRPC', () => {
  let certificates: TestCertificates;
  let secretFile: string;

  before(async () => {
    certificates = await TestCertificates.make();
    secretFile = certificates.path('secret');
    writeFileSync(secretFile, `${SECRET}\n`);
  });
  after(() => certificates.remove());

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

  slow.describe('among nodes that have no cluster yet', () => {
    const cluster = TestCluster.forEachTest();

    beforeEach(() => {
      cluster.connect = address => certificates.connect(address);
    });

    long.it('a node keeps serving after handshakes with malformed or deeply nested fields', () =>
      sendMalformedHandshakes(cluster, certificates.security('n1')),
    );

    it('status names a node that is not trusted, with the reason', async () => {
      const untrusted = await TestCertificates.make();
      try {
        const address = await startPair(cluster, certificates.security('n1'), untrusted.security('n2'));
        const message = `n2 at ${address} is not trusted: its certificate is not signed by the CA in --tls-ca`;
        await eventually(
          'n1 reports the untrusted node',
          async () => (await cluster.status('n1')).notice === message,
        );
      } finally {
        untrusted.remove();
      }
    });
  });

  long.it('nodes with a common secret form a cluster over gRPC, and forward requests', async () => {
    const cluster = await start(() => ({ secretFile }), 'grpc');
    try {
      for (const id of IDS) expect(await cluster.set(id, `/${id}`, '1')).to.include({ ok: true });
      await cluster.waitForEqualState(...IDS);
    } finally {
      await cluster.close();
    }
  });

  for (const transport of ['lines', 'grpc'] as const) {
    describe(`over ${transport}`, () => {
      slow.describe('with certificates', () => {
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

        long.it('a handshake as n2 is accepted only with the certificate of n2', async () => {
          const { cluster: name } = await cluster.status('n1');
          const hello = {
            op: 'peer',
            protocol: 1,
            incarnation: 'first',
            cluster: name,
            from: 'n2',
            to: 'n1',
            level: 99,
          };
          for (const caller of [undefined, 'admin', 'n3']) {
            const client = await certificates.connect(cluster.address('n1'), caller);
            expect((await handshakeReply(client, hello)).error?.code, caller).to.equal('UNAUTHENTICATED');
          }
          const client = await certificates.connect(cluster.address('n1'), 'n2');
          expect(await handshakeReply(client, hello)).to.include({ ok: true });
          await client.close();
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
                const reply = await cluster.set(leader, '/count', String(count));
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
