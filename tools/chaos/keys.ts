import type { Rng } from '../../sim/core/rng.ts';

/** The per-key limit on operations that are pending or have an unknown outcome. */
export const MAX_OPEN_OPERATIONS = 8;
/** The number of unknown outcomes after which a key is no longer used. */
const MAX_UNKNOWN_OUTCOMES = 4;
/** Keeps the linearizability check short. */
const MAX_OPERATIONS_PER_KEY = 500;

interface KeyState {
  readonly key: string;
  readonly generation: number;
  inFlight: number;
  unknown: number;
  operations: number;
}

/**
 * The keys that several clients read and change. Each unknown outcome multiplies the possible orders that the
 * linearizability check has to try, so a key is retired after a few unknown outcomes.
 */
export class ContendedKeys {
  readonly #slots: KeyState[] = [];
  readonly #used: string[] = [];

  constructor(count: number) {
    for (let index = 0; index < count; index += 1) this.#startKey(index, 0);
  }

  /** All keys that were ever in use. */
  get used(): readonly string[] {
    return this.#used;
  }

  /** Returns a key for one more operation. The caller calls `done` after it. */
  acquire(rng: Rng): { readonly key: string; readonly done: (isKnown: boolean) => void } | undefined {
    const index = rng.below(this.#slots.length);
    let slot = this.#slots[index] as KeyState;
    if (slot.unknown >= MAX_UNKNOWN_OUTCOMES || slot.operations >= MAX_OPERATIONS_PER_KEY)
      slot = this.#startKey(index, slot.generation + 1);
    if (slot.inFlight + slot.unknown >= MAX_OPEN_OPERATIONS) return undefined;
    slot.inFlight += 1;
    slot.operations += 1;
    const done = (isKnown: boolean) => {
      slot.inFlight -= 1;
      if (!isKnown) slot.unknown += 1;
    };
    return { key: slot.key, done };
  }

  #startKey(index: number, generation: number): KeyState {
    const key = `/contended/${index}/${generation}`;
    this.#used.push(key);
    this.#slots[index] = { key, generation, inFlight: 0, unknown: 0, operations: 0 };
    return this.#slots[index];
  }
}
