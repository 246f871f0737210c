import { LIMITS } from '../../../../src/wire/limits.ts';

export type Size = 'small' | 'maximal';

/** The parts from which a workload builds its requests, at one size. */
export class Shape {
  readonly size: Size;

  constructor(size: Size) {
    this.size = size;
  }

  pick<T>(small: T, maximal: T): T {
    return this.size === 'small' ? small : maximal;
  }

  /** A different key for each `id`. A maximal one takes two bytes per character. */
  key(id: number | string): string {
    return this.pick(`/k/${id}`, `/k/${id}/€`.padEnd(LIMITS.key - 32, 'k'));
  }

  name(id: number): string {
    return this.pick(`n${id}`, `n${id}-`.padEnd(LIMITS.name, 'n'));
  }

  value(id: number): string {
    return this.pick('1', `${id}€`.padEnd(LIMITS.value - 4_096, 'v'));
  }

  /** One item, or as many as a list may have. */
  list<T>(itemOf: (index: number) => T): T[] {
    return Array.from({ length: this.pick(1, LIMITS.conditions) }, (_, index) => itemOf(index));
  }
}

/** How to repeat one operation so that it retains as much as it can. */
export interface Workload {
  /** The nth request. */
  readonly request: (n: number, shape: Shape) => object;
  /** Requests of the line protocol that prepare the nth request, such as the creation of what it removes. */
  readonly before?: (n: number, shape: Shape) => readonly object[];
  /** Requests of the line protocol that are sent once, at the start. */
  readonly setUp?: (shape: Shape) => readonly object[];
  /** Each request takes milliseconds even if it is small, so there are fewer of them. */
  readonly isSlow?: true;
  /** The node rejects every such request, for example because it is the only member. */
  readonly alwaysFails?: true;
}

/** What every node has before its workloads start. */
export const FIXTURE = {
  /** Thousands of keys with short names and no values, attached to `lease`. */
  tinyKeys: '/tiny/',
  /** Values of 2 kB and of 1 MB, which take 40% of the heap. */
  ballast: '/ballast/',
  lease: 1,
  user: 'ann',
  password: 'secret',
  role: 'staff',
  /** The key of the leader of the election `/election`. */
  candidate: '/election/1',
} as const;

export function txn(ops: readonly object[]): object {
  return { op: 'txn', then: ops };
}

/** A schema of 80 kB, or of one property. */
export function schemaOf(shape: Shape): object {
  const properties = Array.from({ length: shape.pick(1, 2_000) }, (_, n) => [
    `p${n}`,
    { type: 'integer', maximum: n + 1 },
  ]);
  return { type: 'object', properties: Object.fromEntries(properties) };
}
