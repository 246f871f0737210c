import { expect } from 'chai';
import type { LineClient } from '../../../tools/shared/line-client.ts';
import { mutatedLine } from '../../../tools/shared/mutated-lines.ts';
import { withSeed } from '../../../tools/shared/random.ts';
import { long } from '../long.ts';
import { MEBIBYTE, REJECTION_CODES, type Target } from './target.ts';

const LINE_COUNT = 20_000;
const BATCH_SIZE = 50;

/** Valid lines with random mutations. */
export function mutatedLineTests({ node, connect }: Target): void {
  long.it(`a node replies to ${LINE_COUNT} mutated lines, and serves another client meanwhile`, () =>
    withSeed(async random => {
      const before = await node().usage();
      const bystander = await connect();
      let client = await connect();
      const outcomeCounts = new Map<string, number>();
      for (let sent = 0; sent < LINE_COUNT; sent += BATCH_SIZE) {
        const batch = Array.from({ length: BATCH_SIZE }, () => mutatedLine(random));
        const marker = `mark ${sent}`;
        client.sendBytes(Buffer.concat([...batch, Buffer.from(`{"op":"ping","id":"${marker}"}\n`)]));
        const isOpen = await readBatch(client, marker, outcomeCounts);
        if (!isOpen) {
          await client.close();
          client = await connect();
        }
        if (sent % 1_000 === 0) expect((await bystander.request('ping')).ok).to.equal(true);
      }
      // The mutations must be neither so light that all lines are valid, nor so heavy that none is.
      for (const outcome of ['ok', 'BAD_JSON', 'BAD_REQUEST', 'UNKNOWN_OP', 'BAD_ENCODING']) {
        expect(outcomeCounts.get(outcome), outcome).to.be.greaterThan(10);
      }
      const after = await node().usage();
      expect(after.heap - before.heap, 'growth of the heap').to.be.lessThan(32 * MEBIBYTE);
    }),
  );
}

/** Reads replies up to the marker. Returns false if the node closed the connection, as it does on invalid UTF-8. */
async function readBatch(
  client: LineClient,
  marker: string,
  outcomeCounts: Map<string, number>,
): Promise<boolean> {
  const count = (outcome: string) => outcomeCounts.set(outcome, (outcomeCounts.get(outcome) ?? 0) + 1);
  for (let isClosing = false; ; ) {
    let line: string;
    try {
      line = await client.readLine();
    } catch (error) {
      if (client.socket.destroyed) return false;
      throw error;
    }
    expect(isClosing, 'a reply behind the last one').to.equal(false);
    const reply = JSON.parse(line);
    expect(reply.ok, line).to.be.a('boolean');
    if (reply.id === marker) return true;
    count(reply.ok ? 'ok' : reply.error.code);
    if (!reply.ok) expect(reply.error.code, line).to.be.oneOf([...REJECTION_CODES, 'BAD_ENCODING']);
    isClosing = reply.error?.code === 'BAD_ENCODING';
  }
}
