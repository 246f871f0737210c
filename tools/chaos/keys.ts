import type { Rng } from '../../sim/core/rng.ts';

/** The per-key limit on operations that are pending or have an unknown outcome. */
export const MAX_OPEN_OPERATIONS = 8;
/** The number of unknown outcomes after which a key is no longer used. */
const MAX_UNKNOWN_OUTCOMES = 4;
/** Keeps the linearizability check short. */
const MAX_OPERATIONS_PER_KEY = 500;

class KeySlot {
  generation = 0;
  inFlight = 0;
  unknown = 0;
  operations = 0;
}

/**
 * The keys that several clients read and change. Each unknown outcome multiplies the possible orders that the
 * linearizability check has to try, so a key is retired after a few unknown outcomes.
 */
export class ContendedKeys {
  readonly #slots: readonly KeySlot[];
  readonly #used: string[] = [];

  constructor(count: number) {
    this.#slots = Array.from({ length: count }, () => new KeySlot());
    for (const index of this.#slots.keys()) this.#used.push(keyName(index, 0));
  }

  /** All keys that were ever in use. */
  get used(): readonly string[] {
    return this.#used;
  }

  /** Returns a key for one more operation. The caller calls `done` after it. */
  acquire(rng: Rng): { readonly key: string; readonly done: (isKnown: boolean) => void } | undefined {
    const index = rng.below(this.#slots.length);
    const slot = this.#slots[index] as KeySlot;
    if (slot.unknown >= MAX_UNKNOWN_OUTCOMES || slot.operations >= MAX_OPERATIONS_PER_KEY)
      this.#rotateKey(index, slot);
    const { generation } = slot;
    if (slot.inFlight + slot.unknown >= MAX_OPEN_OPERATIONS) return undefined;
    slot.inFlight += 1;
    slot.operations += 1;
    const done = (isKnown: boolean) => {
      if (slot.generation !== generation) return;
      slot.inFlight -= 1;
      if (!isKnown) slot.unknown += 1;
    };
    return { key: keyName(index, generation), done };
  }

  #rotateKey(index: number, slot: KeySlot): void {
    slot.generation += 1;
    slot.inFlight = 0;
    slot.unknown = 0;
    slot.operations = 0;
    this.#used.push(keyName(index, slot.generation));
  }
}

function keyName(slot: number, generation: number): string {
  return `/contended/${slot}/${generation}`;
}
