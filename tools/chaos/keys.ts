import type { Random } from '../shared/random.ts';

/** The most operations on a key that are pending, or whose outcome is unknown. */
export const MOST_OPEN = 8;
/** The number of unknown outcomes after which a key is no longer used. */
const MOST_UNKNOWN = 4;
/** The most operations on one key. It keeps the linearizability check short. */
const MOST_OPERATIONS = 500;

class Place {
  generation = 0;
  underWay = 0;
  unknown = 0;
  operations = 0;
}

/**
 * The keys that several clients read and change. Each unknown outcome multiplies the possible orders that the
 * linearizability check has to try. So a key with a few of them is replaced by a new key.
 */
export class Keys {
  readonly #places: readonly Place[];
  readonly #used: string[] = [];

  constructor(count: number) {
    this.#places = Array.from({ length: count }, () => new Place());
    for (const at of this.#places.keys()) this.#used.push(nameOf(at, 0));
  }

  /** All keys that were ever in use. */
  get used(): readonly string[] {
    return this.#used;
  }

  /** Returns a key for one more operation. The caller calls `done` after it. */
  take(dice: Random): { readonly key: string; readonly done: (isKnown: boolean) => void } | undefined {
    const at = dice.below(this.#places.length);
    const place = this.#places[at] as Place;
    if (place.unknown >= MOST_UNKNOWN || place.operations >= MOST_OPERATIONS) this.#renew(at, place);
    const { generation } = place;
    if (place.underWay + place.unknown >= MOST_OPEN) return undefined;
    place.underWay += 1;
    place.operations += 1;
    const done = (isKnown: boolean) => {
      if (place.generation !== generation) return;
      place.underWay -= 1;
      if (!isKnown) place.unknown += 1;
    };
    return { key: nameOf(at, generation), done };
  }

  #renew(at: number, place: Place): void {
    place.generation += 1;
    place.underWay = 0;
    place.unknown = 0;
    place.operations = 0;
    this.#used.push(nameOf(at, place.generation));
  }
}

function nameOf(place: number, generation: number): string {
  return `/contended/${place}/${generation}`;
}
