import { expect } from 'chai';
import { deriveClusterId } from '../../server/disk/data-directory.ts';
import type { RunningNode } from '../../server/node/options.ts';
import { LineClient } from '../../tools/shared/line-client.ts';
import { slow } from './long.ts';
import { startNode } from './nodes.ts';
import { simulated } from './simulated.ts';

const NODES = [
  { id: 'n1', address: '127.0.0.1:1' },
  { id: 'n2', address: '127.0.0.1:2' },
];

/**
 * Hostile input on the peer connections of a stage with naive replication. If its nodes use gRPC, a peer that uses the
 * line protocol gets no further than the handshake.
 */
export function unknownPeerTests(stage: number, { takesLines }: { takesLines: boolean }): void {
  const declare = (): void => {
    let node: RunningNode;

    beforeEach(async () => {
      node = await startNode(stage, { nodes: NODES });
    });
    afterEach(() => node.close());

    async function connectAndSend(line: string): Promise<LineClient> {
      const client = await LineClient.connect(node.address);
      client.send(line);
      return client;
    }

    async function expectHealthy(): Promise<void> {
      expect(await LineClient.request(node.address, 'ping')).to.include({ ok: true });
    }

    const validHandshake: Readonly<Record<string, string>> = {
      cluster: deriveClusterId(NODES),
      from: 'n2',
      to: 'n1',
    };

    slow.it('a handshake with a long or deeply nested field is rejected with a short error', async () => {
      const deeplyNested = '['.repeat(200_000) + ']'.repeat(200_000);
      const longString = JSON.stringify('x'.repeat(500_000));
      for (const field of ['protocol', 'cluster', 'from', 'to']) {
        for (const content of [deeplyNested, longString, '{}', 'null', '"../../x"', '1e999']) {
          const hello = ['protocol', 'cluster', 'from', 'to']
            .map(
              name =>
                `"${name}":${name === field ? content : name === 'protocol' ? '1' : `"${validHandshake[name]}"`}`,
            )
            .join(',');
          const client = await connectAndSend(`{"op":"peer",${hello}}`);
          const reply = await client.readLine();
          expect(JSON.parse(reply).error.code, reply.slice(0, 200)).to.equal('CLUSTER_MISMATCH');
          expect(reply.length).to.be.below(500);
          await client.waitForClose();
        }
      }
      await expectHealthy();
    });

    if (!takesLines) return;

    const handshake = JSON.stringify({ op: 'peer', protocol: 1, incarnation: 'first', ...validHandshake });

    it('a received message is acknowledged with a blank line', async () => {
      const client = await connectAndSend(handshake);
      expect(JSON.parse(await client.readLine())).to.include({ ok: true, receipts: true });
      client.send('{"type":"forwarded","number":1,"outcome":{"ok":true}}');
      expect(await client.readLine()).to.equal('');
      client.send('[]');
      expect(await client.readUntilClosed()).to.have.length.at.most(1);
    });

    it('an invalid message from a peer closes its connection, and the node continues', async () => {
      const messages = [
        '[]',
        'null',
        '{"type":"replicate","number":1}',
        '{"type":"replicate","number":1,"command":{"op":"set","key":{"length":5},"value":1}}',
        '{"type":"replicate","number":1,"command":{"op":"help"}}',
        '{"type":"replicated"}',
        '{"type":"forwarded","number":1,"outcome":null}',
        '{"type":"forward","number":1,"patience":"long","request":{}}',
        '{"type":"no such"}',
        '{"lines":1e9}',
      ];
      for (const message of messages) {
        const client = await connectAndSend(handshake);
        expect(JSON.parse(await client.readLine())).to.include({ ok: true });
        client.send(message);
        await client.waitForClose();
        await expectHealthy();
      }
      const client = await connectAndSend(handshake);
      expect(JSON.parse(await client.readLine())).to.include({ ok: true });
      client.send(
        '{"type":"forward","number":1,"patience":1000,"request":{"op":"set","key":{"length":5},"value":1}}',
      );
      await expectHealthy();
      await client.close();
    });

    slow.it('a peer cannot send a message of unlimited length', async () => {
      const client = await connectAndSend(handshake);
      expect(JSON.parse(await client.readLine())).to.include({ ok: true });
      client.send('{"type":"replicate","lines":60000}');
      const line = 'x'.repeat(1_000_000);
      for (let count = 0; count < 35; count += 1) client.send(line);
      await client.waitForClose();
      await expectHealthy();
    });
  };
  // grpc-js cannot be simulated.
  describe('invalid messages from unknown peers', takesLines ? simulated(declare) : declare);
}
