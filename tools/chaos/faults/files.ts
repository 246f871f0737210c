import { appendFile, copyFile, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { encodeRecord } from '../../../server/disk/record.ts';
import { Rng } from '../../../sim/core/rng.ts';
import { lastSegment, lastSnapshot, voteFile } from '../node-files.ts';
import { type Fault, onOneNode, randomSeed } from './fault.ts';

/** Flips one bit in the first half of a file, because corruption near the end could be mistaken for a torn write. */
function flipRandomBit(bytes: Buffer, rng: Rng): number {
  const offset = rng.below(Math.floor(bytes.length / 2));
  bytes[offset] = (bytes[offset] ?? 0) ^ (1 << rng.below(8));
  return offset;
}

const drawNodeAndSeed: Fault['draw'] = (rng, ids) => ({ on: [rng.pick(ids)], amount: randomSeed(rng) });

/** Corruption of one node's files while it is down. */
export const fileFaults = {
  'torn-tail': {
    leavesMajority: true,
    description: 'the last record of a log is incomplete: the node drops it with a warning',
    draw: drawNodeAndSeed,
    begin: onOneNode(async (world, id, { amount = 0 }) => {
      await world.node(id).kill();
      const rng = new Rng(amount);
      const path = lastSegment(world.disks.pathOf(id));
      // Use a record above the minimum length, or its bytes could complete an earlier torn record.
      const record = encodeRecord([1, 1, { op: 'set', key: '/torn', value: 'x'.repeat(rng.below(200)) }]);
      const bytes = await readFile(path);
      const endsWithWholeRecord = bytes.length === 0 || bytes.subarray(-1).toString() === '\n';
      if (endsWithWholeRecord) await appendFile(path, record.slice(0, 1 + rng.below(record.length - 1)));
      return async () => {
        await world.restartNodes([id]);
        world.check(
          'a torn record is dropped with a warning',
          world.hasLogged(id, 'a write was interrupted'),
          `${id} did not mention the torn record in ${path}`,
        );
      };
    }),
  },
  'flipped-bit': {
    leavesMajority: true,
    description: 'one bit of the log or the vote is wrong: the node does not start with this file',
    draw: drawNodeAndSeed,
    begin: onOneNode(async (world, id, { amount = 0 }) => {
      await world.node(id).kill();
      const rng = new Rng(amount);
      const isVote = rng.chance(0.3);
      const path = (isVote ? voteFile : lastSegment)(world.disks.pathOf(id));
      const bytes = await readFile(path);
      const intactCopy = `${path}.sound`;
      if (bytes.length > (isVote ? 0 : 1_000)) {
        await copyFile(path, intactCopy);
        const offset = flipRandomBit(bytes, rng);
        await writeFile(path, bytes);
        await world.checkStartFails(
          id,
          new RegExp(`${path} is corrupt at byte \\d+`),
          `a bit flipped at byte ${offset}`,
        );
        world.check(
          'a corrupt file is left unchanged',
          bytes.equals(await readFile(path)),
          `${id} has changed the corrupt ${path}`,
        );
        await rename(intactCopy, path);
      }
      return () => world.restartNodes([id]);
    }),
  },
  'flipped-snapshot': {
    leavesMajority: true,
    description: 'one bit of the newest snapshot is wrong: the node reports it, and uses the older one',
    stage: 7,
    draw: drawNodeAndSeed,
    begin: onOneNode(async (world, id, { amount = 0 }) => {
      await world.node(id).kill();
      const path = lastSnapshot(world.disks.pathOf(id));
      if (path !== undefined) {
        const bytes = await readFile(path);
        const intactCopy = `${path}.sound`;
        await copyFile(path, intactCopy);
        flipRandomBit(bytes, new Rng(amount));
        await writeFile(path, bytes);
        await world.checkReportsCorruptSnapshot(id, path);
        // If the older snapshot is already corrupt, the node cannot start without the newer snapshot.
        if (world.node(id).state === 'running') {
          await rm(intactCopy);
          world.release(id);
          return () => {};
        }
        await rename(intactCopy, path);
      }
      return () => world.restartNodes([id]);
    }),
  },
} satisfies Record<string, Fault>;
