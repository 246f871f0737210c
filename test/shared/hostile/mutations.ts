import { expect } from 'chai';
import type { LineClient } from '../../../tools/shared/line-client.ts';
import { mutated } from '../../../tools/shared/damaged-lines.ts';
import { ALL } from '../long.ts';
import { withSeed } from '../../../tools/shared/random.ts';
import { MEBIBYTE, REFUSALS, type Target } from './target.ts';

const LINES = ALL ? 20_000 : 5_000;
const BATCH = 50;

/** Valid lines with random damage. */
export function mutations({ node, connect }: Target): void {
  it(`a node answers ${LINES} damaged lines, and serves another client meanwhile`, () =>
    withSeed(async random => {
      const before = await node().usage();
      const bystander = await connect();
      let client = await connect();
      const answered = new Map<string, number>();
      for (let sent = 0; sent < LINES; sent += BATCH) {
        const batch = Array.from({ length: BATCH }, () => mutated(random));
        const mark = `mark ${sent}`;
        client.bytes(Buffer.concat([...batch, Buffer.from(`{"op":"ping","id":"${mark}"}\n`)]));
        const isOpen = await readBatch(client, mark, answered);
        if (!isOpen) {
          await client.close();
          client = await connect();
        }
        if (sent % 1_000 === 0) expect((await bystander.ask('ping', 2_000)).ok).to.equal(true);
      }
      // The damage must be neither so light that all lines are valid, nor so heavy that none is.
      for (const outcome of ['ok', 'BAD_JSON', 'BAD_REQUEST', 'UNKNOWN_OP', 'BAD_ENCODING']) {
        expect(answered.get(outcome), outcome).to.be.greaterThan(10);
      }
      const after = await node().usage();
      expect(after.heap - before.heap, 'growth of the heap').to.be.lessThan(32 * MEBIBYTE);
    }));
}

/** Reads replies up to the mark. Returns false if the node closed the connection, as it does on invalid UTF-8. */
async function readBatch(client: LineClient, mark: string, answered: Map<string, number>): Promise<boolean> {
  const count = (outcome: string) => answered.set(outcome, (answered.get(outcome) ?? 0) + 1);
  for (let isClosing = false; ; ) {
    let line: string;
    try {
      line = await client.line();
    } catch (error) {
      if (client.socket.destroyed) return false;
      throw error;
    }
    expect(isClosing, 'a reply behind the last one').to.equal(false);
    const reply = JSON.parse(line);
    expect(reply.ok, line).to.be.a('boolean');
    if (reply.id === mark) return true;
    count(reply.ok ? 'ok' : reply.error.code);
    if (!reply.ok) expect(reply.error.code, line).to.be.oneOf([...REFUSALS, 'BAD_ENCODING']);
    isClosing = reply.error?.code === 'BAD_ENCODING';
  }
}

