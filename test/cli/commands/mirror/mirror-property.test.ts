import { expect } from 'chai';
import type { MirrorPosition } from '../../../../cli/commands/mirror/mirror-position.ts';
import type { Client, TxnOp } from '../../../../client/client.ts';
import { Random } from '../../../../tools/shared/random.ts';
import { long } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { RunningMirror, type Store, setsOf, startStore, writeAtomically } from './mirror-helpers.ts';

const WORKLOAD_STEPS = 150;
const MAPPING = { from: '/app/', to: '/copy-' };
const STATE_PREFIX = '/mirrors/copy-/';
/** Target keys that the mirror must not touch. Their names resemble those of the mirrored keys. */
const OUTSIDE_KEYS = ['/app/0', '/copy', '/copy.', '/copy/0', '/mirrors/copy'];

type Content = ReadonlyMap<string, string>;

/** Writes at random, and records what the copy must contain at each revision. */
class Workload {
  readonly expected = new Map<number, Content>();
  readonly #client: Client;
  readonly #random: Random;
  readonly #copy = new Map<string, string>();
  #lease: number | undefined;

  constructor(client: Client, random: Random) {
    this.#client = client;
    this.#random = random;
  }

  async step(value: string): Promise<void> {
    const random = this.#random;
    const key = () => `/app/${random.below(12)}`;
    const kind = random.pick([
      'small',
      'small',
      'small',
      'small',
      'bulk',
      'prefix',
      'leased',
      'revoke',
      'outside',
    ]);
    if (kind === 'small') {
      const op = (): TxnOp =>
        random.chance(0.7) ? { op: 'set', key: key(), value } : { op: 'remove', key: key() };
      await this.write(Array.from({ length: 1 + random.below(4) }, op));
    } else if (kind === 'bulk')
      await this.write(setsOf(`/app/bulk/${random.below(3)}/`, random.pick([60, 127, 128]), value));
    else if (kind === 'prefix')
      await this.write([{ op: 'remove', prefix: random.pick(['/app/bulk/', '/app/1']) }]);
    else if (kind === 'outside')
      await this.write([{ op: 'set', key: random.pick(['/app', '/copy-0']), value }]);
    else if (kind === 'leased') {
      this.#lease ??= (await this.#client.grant(3_600)).lease;
      await this.write([{ op: 'set', key: key(), value, lease: this.#lease }]);
    } else if (this.#lease !== undefined) {
      this.expected.set((await this.#client.revoke(this.#lease)).rev, new Map(this.#copy));
      this.#lease = undefined;
    }
  }

  async write(ops: readonly TxnOp[]): Promise<number> {
    const copyOf = (key: string) => key.replace(MAPPING.from, MAPPING.to);
    for (const op of ops) {
      if ('prefix' in op && op.prefix !== undefined) {
        for (const key of this.#copy.keys()) if (key.startsWith(copyOf(op.prefix))) this.#copy.delete(key);
      } else if ('key' in op && op.key?.startsWith(MAPPING.from)) {
        if (op.op === 'set' && op.lease === undefined) this.#copy.set(copyOf(op.key), op.value);
        else this.#copy.delete(copyOf(op.key));
      }
    }
    const rev = await writeAtomically(this.#client, ops);
    this.expected.set(rev, new Map(this.#copy));
    return rev;
  }
}

function countDifferences(first: Content, other: Content): number {
  return [...new Set([...first.keys(), ...other.keys()])].filter(key => first.get(key) !== other.get(key))
    .length;
}

/**
 * Replays the history of the target. After each revision, the copy equals the source at the revision in the mirror's
 * position key.
 */
async function checkHistory(
  target: Client,
  from: number,
  expected: ReadonlyMap<number, Content>,
): Promise<void> {
  const { rev: lastRev } = await target.get('/');
  const copy = new Map<string, string>();
  let copiedRev = 0;
  for await (const update of target.watch('', { from })) {
    if (update.type === 'reset') throw new Error('the target has compacted its history');
    const before = new Map(copy);
    let position: MirrorPosition | undefined;
    for (const event of update.events) {
      if (event.key === `${STATE_PREFIX}position` && event.type === 'set') position = JSON.parse(event.value);
      if (event.key.startsWith(STATE_PREFIX)) continue;
      expect(event.key, 'a key outside the copy').to.match(/^\/copy-/);
      if (event.type === 'set') copy.set(event.key, event.value);
      else copy.delete(event.key);
    }
    if (position === undefined)
      expect(countDifferences(before, copy), 'changes without a position').to.equal(0);
    else {
      const contentAt = (rev: number) => expected.get(rev) as Content;
      const description = JSON.stringify(position);
      expect(position.rev, description).to.be.at.least(copiedRev);
      expect(countDifferences(copy, contentAt(position.rev)), description).to.equal(0);
      copiedRev = position.rev;
    }
    if (update.rev >= lastRev) break;
  }
  expect(copiedRev).to.equal([...expected.keys()].at(-1));
}

async function runRandomWorkload(seed: number, target: Store): Promise<void> {
  const random = new Random(seed);
  const source = await startStore({ history: { revisions: 8, characters: 67_108_864 } });
  let mirror: RunningMirror | undefined;
  try {
    const from =
      (await writeAtomically(
        target.client,
        OUTSIDE_KEYS.map(key => ({ op: 'set', key, value: 'own' })),
      )) + 1;
    const workload = new Workload(source.client, random);
    await workload.write([{ op: 'set', key: '/app/0', value: 'first' }]);
    for (let step = 0; step < WORKLOAD_STEPS; step += 1) {
      await workload.step(String(step));
      if (step % 25 === 24) await (step % 50 === 24 ? source : target).cluster.node('n1').restart();
      if (!random.chance(0.15)) continue;
      if (mirror === undefined) mirror = new RunningMirror(source, target, MAPPING);
      else {
        // Half of the time, let the mirror catch up before it is stopped.
        if (random.chance(0.5))
          await mirror.reach(await workload.write([{ op: 'set', key: '/app/mark', value: String(step) }]));
        await mirror.stop();
        mirror = undefined;
      }
    }
    mirror ??= new RunningMirror(source, target, MAPPING);
    await mirror.reach(await workload.write([{ op: 'set', key: '/app/mark', value: 'last' }]));
    await mirror.stop();
    await checkHistory(target.client, from, workload.expected);
  } finally {
    await mirror?.stop();
    await Promise.all([source.cluster.close(), target.cluster.close()]);
  }
}

long.describe(
  'a mirror whose process and clusters restart at random',
  simulated(() => {
    const seed = Number(process.env.SEED ?? 1);

    it(`the target always equals some revision of the source, and other keys are untouched (SEED=${seed})`, async () => {
      await runRandomWorkload(seed, await startStore());
    });
  }),
);
