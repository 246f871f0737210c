import type { Fixture } from './fixture.ts';

export type Interface = 'lines' | 'library' | 'cli' | 'etcd' | 'console';

/** The measured work. It throws unless its result is right. It runs repeatedly, and `run` counts from 0. */
export type Work = (run: number) => Promise<unknown>;

/** Work that uses up its data, or whose result is cached. `prepare` precedes each run, and is not measured. */
export interface PreparedWork {
  readonly prepare: Work;
  readonly work: Work;
}

/** One feature through one interface, while one dimension grows. */
export interface Row {
  readonly feature: string;
  readonly via: Interface;
  /** What `size` counts. */
  readonly dimension: string;
  /** Whether the work has to process the dimension, or should not notice it. */
  readonly grows: 'input' | 'unrelated';
  readonly usualSize: number;
  /** Starts the nodes and stores the data, which is not measured. */
  setUp(fixture: Fixture, size: number): Promise<Work | PreparedWork>;
}

export const GROWTH_FACTOR = 10;
/** How many times as much CPU time the larger size may take. */
export const MAX_RATIOS = { input: 15, unrelated: 1.5 } as const;

export function nameOf({ via, feature, grows, dimension }: Row): string {
  return `${via} ${feature}: ${grows === 'unrelated' ? 'unrelated ' : ''}${dimension}`;
}
