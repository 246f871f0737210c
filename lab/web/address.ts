/** The unusual elections that the voting game links to. */
export type Election = 'two-terms' | 'split-vote';

/** The view that the URL fragment selects. */
export type Route =
  | { readonly show: 'welcome' }
  | { readonly show: 'lab' }
  | { readonly show: 'first-tour' }
  | { readonly show: 'votes' }
  | { readonly show: 'sandbox'; readonly stage: number; readonly seed: number | undefined }
  | { readonly show: 'tour'; readonly stage: number }
  /** The replay of a simulator seed or scenario. */
  | { readonly show: 'film'; readonly of: number | string; readonly at: number | undefined }
  | { readonly show: 'election'; readonly name: Election }
  /** A scenario script from the test suite. */
  | { readonly show: 'story'; readonly name: string }
  | { readonly show: 'nothing'; readonly name: string };

/** The name of each stage's lesson, by the number of the stage. */
export const LESSONS: readonly string[] = [
  '0-kv',
  '1-client',
  '2-naive-replication',
  '3-protobuf',
  '4-log-replication',
  '5-heartbeats',
  '6-election',
  '7-compaction',
  '8-membership',
];
/** Each stage has a tour or, if it has only one server, an introduction. */
export const STAGES = [...LESSONS.keys()];
export const FIRST_STAGE_WITH_CLUSTER = 2;

export function parseRoute(hash: string): Route {
  let name = hash.replace(/^#/, '');
  try {
    name = decodeURIComponent(name);
  } catch {
    return { show: 'nothing', name };
  }
  if (name === '') return { show: 'welcome' };
  if (name === 'lab' || name === 'first-tour' || name === 'votes') return { show: name };
  if (name === 'two-terms' || name === 'split-vote') return { show: 'election', name };
  const [, kind, number, sandboxSeed] = /^(stage|tour)-(\d+)(?:-(\d+))?$/.exec(name) ?? [];
  const stage = Number(number);
  if (kind === 'stage' && STAGES.includes(stage) && stage >= FIRST_STAGE_WITH_CLUSTER)
    return { show: 'sandbox', stage, seed: sandboxSeed === undefined ? undefined : Number(sandboxSeed) };
  if (kind === 'tour' && STAGES.includes(stage)) return { show: 'tour', stage };
  const [, seed, scenario, time] =
    /^(?:seed=(\d+)|scenario=(.+?))(?:&at=(\d+(?:\.\d+)?)s?)?$/.exec(name) ?? [];
  const replaySource = seed === undefined ? scenario : Number(seed);
  if (replaySource !== undefined)
    return { show: 'film', of: replaySource, at: time === undefined ? undefined : Number(time) * 1_000 };
  return /^[a-z][a-z0-9-]*$/.test(name) && kind === undefined
    ? { show: 'story', name }
    : { show: 'nothing', name };
}
