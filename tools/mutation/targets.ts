/** The code that is mutated, the tests that run against it, and the score that they must reach. */
import { CHAPTER_EXERCISES } from '../../lab/exercises/catalog/chapters.ts';
import { type ChapterExercise, stageOf } from '../../lab/exercises/exercise.ts';

export interface Target {
  readonly name: string;
  readonly sources: RegExp;
  readonly testFiles: RegExp;
  /** If set, a test file is used only if it imports a path that matches. */
  readonly testImports?: RegExp;
  /** Whether the tests of simulated suites run, besides the synchronous ones. */
  readonly includesSimulated: boolean;
  /** The share of non-equivalent mutants that must be killed. */
  readonly minPercent: number;
  /** If set, only the code that a student writes is mutated, and only the failures that this exercise counts are kills. */
  readonly exercise?: ChapterExercise;
}

/** Matches the paths that start with one of these patterns. */
const filesOf = (...patterns: readonly string[]): RegExp => new RegExp(`^(${patterns.join('|')})`);

const CORE_TEST_FILES =
  /^test\/(stages\/|server\/(state|replica|disk)\/|released\/levels\.|sim\/(model|replay)\.)/;

export const TARGETS: readonly Target[] = [
  {
    name: 'raft',
    // The other files of a stage are its small server, which runs only as a process.
    sources:
      /^(src\/raft\/|stages\/[4-8]-[^/]+\/(raft|replication|flow-control|heartbeats|election|backoff|leadership-transfer|snapshots|membership|failover)\.)/,
    testFiles: CORE_TEST_FILES,
    testImports: /\/(src\/raft|stages|sim\/core(?!\/rng))\//,
    includesSimulated: false,
    minPercent: 95,
  },
  {
    name: 'state',
    sources: /^(src\/kv|server\/state)\//,
    testFiles: CORE_TEST_FILES,
    testImports: /\/(src\/kv|server\/state)\//,
    includesSimulated: false,
    minPercent: 85,
  },
  {
    name: 'replica',
    sources: /^server\/replica\//,
    testFiles: /^test\/(server\/(replica|node)\/|stages\/[4-8]-|sim\/scenarios\.)/,
    includesSimulated: true,
    minPercent: 80,
  },
  {
    name: 'node',
    sources: /^server\/node\//,
    testFiles:
      /^test\/(server\/(node|api\/http)|stages\/[4-8]-[^/]+|cli\/commands\/cluster|examples\/runbooks)\/|^test\/cli\/(commands\/nodes\/(join|discovery)|options\/above-rev)/,
    includesSimulated: true,
    minPercent: 80,
  },
  {
    name: 'etcd',
    sources: /^server\/api\/(etcd|calls)\//,
    testFiles: /^test\/server\/api\/etcd\//,
    includesSimulated: true,
    minPercent: 80,
  },
  {
    name: 'client',
    sources: /^client\//,
    testFiles: /^test\/client\//,
    includesSimulated: true,
    minPercent: 80,
  },
  {
    // A part of `client`, with only its own tests.
    name: 'connection',
    sources: filesOf('client/(connection|views)/'),
    testFiles: filesOf(
      'test/client/(connection|views)/',
      'test/client/encryption/(encryption|write-order)\\.',
    ),
    includesSimulated: true,
    minPercent: 80,
  },
  {
    // The mechanisms of docs/design/health.md that have a file of their own, outside the chapters.
    name: 'health',
    sources: filesOf(
      'server/replica/cluster/(health|stall-poll|stall-timers|leader-preference|member-reach|leadership-transfers)\\.',
      'server/(replica/watches/freshness|peers/stall-detector|node/(hand-over|peer-reachability)|api/readiness)\\.',
      'client/connection/(liveness-check|node-search|link-roles)\\.',
    ),
    testFiles: filesOf(
      'test/sim/(health|stall-poll|slow-disks)\\.',
      'test/server/replica/(cluster/(health|stall|leader)|watches/freshness)',
      'test/server/(node/(failover|hand-over|leader-priority|peer-reachability|shutdown)|peers/large-packets|api/readiness)',
      'test/client/(views/timeliness\\.|connection/(at-rest|exchange|host-names|liveness-check|node-search|slow-))',
    ),
    includesSimulated: true,
    // Many mutants only move a threshold by one tick, or remove one of two guards.
    minPercent: 70,
  },
  {
    name: 'apply',
    sources: filesOf('client/tooling/apply/'),
    testFiles: filesOf(
      'test/client/tooling/apply/',
      'test/cli/(commands/(apply/(?!team)|secrets/)|console/applied-layers)',
    ),
    includesSimulated: true,
    minPercent: 80,
  },
];

/** Together these are the target `chapters`. Their tests are those that grade an exercise, without its real servers. */
export const CHAPTER_TARGETS: readonly Target[] = CHAPTER_EXERCISES.map(exercise => {
  const files = [...exercise.tests, ...exercise.safetyTests].flatMap(tests =>
    'file' in tests ? [tests.file] : [],
  );
  return {
    name: `chapter-${stageOf(exercise)}`,
    sources: new RegExp(`^${exercise.file}$`),
    testFiles: new RegExp(`^test/(${files.join('|')})\\.test`),
    includesSimulated: false,
    minPercent: 100,
    exercise,
  };
});
