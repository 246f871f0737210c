import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { Security } from '../../../server/net/security.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { handshakeReply, sendMalformedHandshakes, startPair } from './handshake-helpers.ts';

const IDS = ['n1', 'n2', 'n3'] as const;
const SECRET = 'the secret of this cluster';

describe(
  'peer authentication with a secret',
  simulated(() => {
    const cluster = TestCluster.forEachTest();
    const pathOf = (name: string) => join(cluster.temporaryDirectory, name);
    let secretFile: string;

    beforeEach(() => {
      secretFile = pathOf('secret');
      writeFileSync(secretFile, `${SECRET}\n`);
    });

    /** The secret in a file, as a node has it. */
    const secretIn = (file: string) => new Security('n2', { secretFile: file }).secret;

    async function startCluster(): Promise<void> {
      for (const id of IDS) await cluster.start(id, { security: new Security(id, { secretFile }) });
      await cluster.initialise(...IDS);
    }

    it('a secret file may hold several secrets: the first is used for signing, and all are accepted', () => {
      const [old, oldAndNew, next] = ['old', 'both', 'next'].map(name => pathOf(name)) as [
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
      expect([
        accepts(before, duringRotation),
        accepts(before, after),
        accepts(after, before),
      ]).to.not.include(true);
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
        const file = pathOf(`saved-${index}`);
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
        const file = pathOf('wrong');
        writeFileSync(file, content);
        expect(() => secretIn(file)).to.throw(`${file}${message}`);
      });

    long.it(
      'a node without credentials keeps serving after handshakes with malformed or deeply nested fields',
      () => sendMalformedHandshakes(cluster, new Security('n1')),
    );

    long.it(
      'a node with a secret keeps serving after handshakes with malformed or deeply nested fields',
      () => sendMalformedHandshakes(cluster, new Security('n1', { secretFile })),
    );

    it('status names both nodes when their secrets differ', async () => {
      const other = pathOf('another');
      writeFileSync(other, 'the secret of another cluster\n');
      await startPair(cluster, new Security('n1', { secretFile }), new Security('n2', { secretFile: other }));
      const message = 'n1 and n2 have different secrets: start both with the same --secret-file';
      for (const id of ['n1', 'n2'])
        await eventually(`${id} reports the different secrets`, async () =>
          (await cluster.status(id)).notice?.includes(message),
        );
    });

    it('a changed secret file is reloaded once it has been the same for a second', async () => {
      const security = new Security('n1', { secretFile });
      await cluster.start('n1', { security });
      await advance(1_100);
      writeFileSync(secretFile, 'the next secret of this cluster\n');
      const isReloaded = () => security.secret?.verify({ ...secretIn(secretFile)?.sign({}) }) !== undefined;
      await advance(1_500);
      expect(isReloaded(), 'after one poll').to.equal(false);
      await advance(1_000);
      expect(isReloaded()).to.equal(true);
    });

    long.it('nodes with a common secret form a cluster, and forward requests', async () => {
      await startCluster();
      for (const id of IDS) expect(await cluster.set(id, `/${id}`, '1')).to.include({ ok: true });
      await cluster.waitForEqualState(...IDS);
    });

    long.it(
      'a handshake is rejected if it lacks the secret, is replayed, or comes from another cluster',
      async () => {
        await startCluster();
        const { cluster: name } = await cluster.status('n1');
        const nonce = 'a nonce of the caller';
        const hello = {
          op: 'peer',
          protocol: 1,
          incarnation: 'first',
          cluster: name,
          from: 'n2',
          to: 'n1',
          level: 99,
          nonce,
        };
        const secret = secretIn(secretFile);
        const rejections: [string, (challenge: string) => object][] = [
          ['nothing is proved', () => ({ ...hello, nonce: undefined })],
          ['nothing is signed', () => ({ op: 'peer', statement: JSON.stringify(hello), mac: '' })],
          ['another challenge', () => ({ op: 'peer', ...secret?.sign({ ...hello, challenge: 'old' }) })],
          [
            'the secret of another cluster',
            challenge => {
              const other = pathOf('other');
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
      },
    );
  }),
);
