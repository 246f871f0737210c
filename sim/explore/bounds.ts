import { stageNumberOf } from '../../server/stages/stages.ts';

/** The limits of a search. Timeouts, restarts, reconnects and lost messages are unlimited. */
export interface Bounds {
  /** The stage whose wiring runs. */
  readonly stage: number;
  /** The highest term. */
  readonly terms: number;
  /** How many nodes may campaign or lead at once. */
  readonly contenders: number;
  /** How many messages may be late at once. A late message can arrive at any time, and repeatedly. */
  readonly late: number;
  /** How many writes, snapshots and changes of the voters a history may have. Leaders also append their no-ops. */
  readonly writes: number;
  readonly snapshots: number;
  readonly changes: number;
  /** The search stops after this many states. */
  readonly states: number;
}

const DEFAULTS: Bounds = {
  stage: 8,
  terms: 2,
  contenders: 2,
  late: 0,
  writes: 0,
  snapshots: 0,
  changes: 0,
  states: 5_000_000,
};

/** Each `npm test N` runs the searches of its stage. Several narrow searches reach further than one wide search. */
export const STAGE_SEARCHES: readonly Bounds[] = [
  { stage: 6, contenders: 3, states: 300_000 },
  { stage: 6, late: 1, states: 500_000 },
  { stage: 7, contenders: 1, snapshots: 1, states: 200_000 },
  { stage: 7, terms: 1, contenders: 1, late: 1, writes: 1, snapshots: 1, states: 300_000 },
  { stage: 8, contenders: 1, changes: 1, states: 150_000 },
  { stage: 8, contenders: 1, late: 1, changes: 1, states: 300_000 },
].map(bounds => ({ ...DEFAULTS, ...bounds }));

/** Figure 8 takes four terms. */
export const FIGURE_8_SEARCH: Bounds = { ...DEFAULTS, terms: 4, contenders: 1 };

export class InvalidBoundError extends Error {}

/** Parses words such as `terms=3`. */
export function parseBounds(words: readonly string[]): Bounds {
  const bounds = { ...DEFAULTS };
  for (const word of words) {
    const [, name = '', value] = /^(\w+)=(\d{1,9})$/.exec(withStageNumber(word)) ?? [];
    if (!Object.hasOwn(DEFAULTS, name))
      throw new InvalidBoundError(
        `invalid bound "${word}": expected NAME=NUMBER, with one of ${Object.keys(DEFAULTS).join(', ')}`,
      );
    bounds[name as keyof Bounds] = Number(value);
  }
  const { stage, snapshots, changes } = bounds;
  if (stage < 6 || stage > 8) throw new InvalidBoundError(`cannot search stage ${stage}: choose 6, 7 or 8`);
  if (snapshots > 0 && stage < 7) throw new InvalidBoundError('snapshots need stage 7 or 8');
  if (changes > 0 && stage < 8) throw new InvalidBoundError('changes need stage 8');
  return bounds;
}

function withStageNumber(word: string): string {
  return word.replace(/(?<=^stage=).+/, stage => String(stageNumberOf(stage) ?? stage));
}

/** The bounds as `parseBounds` takes them. */
export function formatBounds(bounds: Bounds): string {
  return Object.entries(bounds)
    .filter(([name, value]) => value > 0 || DEFAULTS[name as keyof Bounds] > 0)
    .map(([name, value]) => `${name}=${value}`)
    .join(' ');
}
