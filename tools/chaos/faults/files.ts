import { appendFileSync, copyFileSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { encodeRecord } from '../../../src/disk/record.ts';
import { Random } from '../../shared/random.ts';
import { lastSegment, lastSnapshot, voteFile } from '../node-files.ts';
import { type Fault, seedOf } from './fault.ts';

/** Flips one bit in the first half of a file. Near the end, it could look like an interrupted write. */
function flip(bytes: Buffer, dice: Random): number {
  const at = dice.below(Math.floor(bytes.length / 2));
  bytes[at] = (bytes[at] ?? 0) ^ (1 << dice.below(8));
  return at;
}

const drawFile: Fault['draw'] = (dice, ids) => ({ on: [dice.pick(ids)], amount: seedOf(dice) });

/** Damage to the files of one node while it is down. */
export const fileFaults = {
  'torn-tail': {
    leavesMajority: true,
    about: 'the last record of a log is incomplete: the node drops it with a warning',
    draw: drawFile,
    async begin(world, { on = [], amount = 0 }) {
      const [id] = world.take(on);
      if (id === undefined) return undefined;
      await world.node(id).kill();
      const dice = new Random(amount);
      const path = lastSegment(world.disks.pathOf(id));
      // The record must be longer than the shortest one. Otherwise an incomplete record before it could become complete.
      const record = encodeRecord([1, 1, { op: 'set', key: '/torn', value: 'x'.repeat(dice.below(200)) }]);
      const isWhole = readFileSync(path, 'utf8').endsWith('\n') || readFileSync(path).length === 0;
      if (isWhole) appendFileSync(path, record.slice(0, 1 + dice.below(record.length - 1)));
      return async () => {
        await world.revive([id]);
        world.check(
          'a torn record is dropped with a warning',
          world.hasSaid(id, 'a write was interrupted'),
          `${id} did not mention the torn record in ${path}`,
        );
      };
    },
  },
  'flipped-bit': {
    leavesMajority: true,
    about: 'one bit of the log or the vote is wrong: the node does not start with this file',
    draw: drawFile,
    async begin(world, { on = [], amount = 0 }) {
      const [id] = world.take(on);
      if (id === undefined) return undefined;
      await world.node(id).kill();
      const dice = new Random(amount);
      const isVote = dice.chance(0.3);
      const path = (isVote ? voteFile : lastSegment)(world.disks.pathOf(id));
      const bytes = readFileSync(path);
      const copy = `${path}.sound`;
      if (bytes.length > (isVote ? 0 : 1_000)) {
        copyFileSync(path, copy);
        const at = flip(bytes, dice);
        writeFileSync(path, bytes);
        await world.refusesToStart(
          id,
          new RegExp(`${path} is damaged at byte \\d+`),
          `a bit flipped at byte ${at}`,
        );
        world.check(
          'a damaged file is left as it is',
          readFileSync(path).equals(bytes),
          `${id} has changed the damaged ${path}`,
        );
        renameSync(copy, path);
      }
      return () => world.revive([id]);
    },
  },
  'flipped-snapshot': {
    leavesMajority: true,
    about: 'one bit of the newest snapshot is wrong: the node reports it, and uses the older one',
    stage: 7,
    draw: drawFile,
    async begin(world, { on = [], amount = 0 }) {
      const [id] = world.take(on);
      if (id === undefined) return undefined;
      await world.node(id).kill();
      const path = lastSnapshot(world.disks.pathOf(id));
      if (path !== undefined) {
        const bytes = readFileSync(path);
        const copy = `${path}.sound`;
        copyFileSync(path, copy);
        flip(bytes, new Random(amount));
        writeFileSync(path, bytes);
        await world.startsOrRefuses(id, path);
        // If the older snapshot was damaged before, the node cannot start without this one.
        if (world.node(id).state === 'running') {
          rmSync(copy);
          world.release(id);
          return () => {};
        }
        renameSync(copy, path);
      }
      return () => world.revive([id]);
    },
  },
} satisfies Record<string, Fault>;
