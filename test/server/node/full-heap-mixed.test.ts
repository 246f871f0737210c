import { expect } from 'chai';
import { Rng } from '../../../sim/core/rng.ts';
import { full } from '../../shared/long.ts';
import {
  AWKWARD_VALUE,
  accept,
  backUp,
  batch,
  cluster,
  expectCatchUp,
  fill,
  MEBIBYTE,
  restart,
  send,
  set,
  start,
  stopAfterEach,
  write,
} from './full-heap-cluster.ts';

const SEED = Number(process.env.SEED ?? 1);

/** A seeded mix of writes. `scale` makes them larger, and favours the values that fill a heap at the least cost. */
function mixedWrites(rng: Rng, scale: number, lease: number, session: number): (index: number) => object {
  let [seq, count] = [0, 0];
  const textOf = (length: number) =>
    (rng.chance(0.5) ? 'é' : rng.chance(0.5) ? '€' : '😀').padEnd(length, 'x');
  return () => {
    const prefix = `/${['plain', 'kept', 'kept/ключ'][rng.below(3)]}`;
    const key = `${prefix}/${rng.chance(0.2) ? rng.below(++count) : ++count}`;
    const fields = rng.chance(0.3) ? { lease } : {};
    const kind = rng.below(20);
    if (kind < 8) return batch(key, textOf(rng.below(30 * scale)), fields);
    if (kind < 12) return batch(key, AWKWARD_VALUE, fields, scale ** 2);
    if (kind < 17) return set(key, textOf(rng.below(40_000 * scale)), fields);
    if (kind === 17) return set(key, textOf(rng.below(200_000 * scale)), { ttl: 3_600 });
    if (kind === 18) return { op: 'remove', prefix: `${prefix}/${rng.below(count)}/` };
    return { op: 'add', key: `${prefix}/counter`, by: 1, session, seq: ++seq };
  };
}

full.describe('a leader and a learner that mixed writes fill up', function () {
  stopAfterEach(this);

  for (const heap of [128, 512])
    it(`a full heap of ${heap} MiB survives a backup, a snapshot install, restarts and removals`, async () => {
      await start(heap, 2, ['--tail-entries', '1', '--catch-up-bytes', '1']);
      const { id, address } = cluster.node('n2');
      await accept({ op: 'add-learner', node: { id, address } });
      await accept({ op: 'set-policy', prefix: '/kept/', keepVersions: 3 });
      const { lease } = await accept({ op: 'grant', ttl: 3_600 });
      const { session } = await accept({ op: 'session' });
      const writeOf = mixedWrites(new Rng(SEED), heap / 128, lease, session);
      while ((await accept({ op: 'status' })).bytes < 0.4 * heap * MEBIBYTE)
        expect(await write(50, writeOf)).to.equal(undefined);
      await expectCatchUp('n2');
      await cluster.node('n2').kill();
      expect(await fill(heap, writeOf)).to.be.above(0.55);
      const { index } = await accept({ op: 'snapshot' });
      await cluster.node('n2').start();
      expect(await backUp()).to.be.above(0.15 * heap * MEBIBYTE);
      await expectCatchUp('n2');
      expect((await send({ op: 'status' }, 'n2')).snapshot.index).to.equal(index);
      await accept({ op: 'revoke', lease });
      await accept({ op: 'remove', prefix: '/' });
      await restart();
      await accept({ op: 'set-policy', prefix: '/kept/', keepVersions: 1 });
      await accept({ op: 'purge', prefix: '/' });
      expect(await write(50, () => set('/again', AWKWARD_VALUE))).to.equal(undefined);
      await expectCatchUp('n2');
    });
});
