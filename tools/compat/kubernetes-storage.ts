import { join } from 'node:path';
import { PROGRAM } from '../../lab/cluster/node-process.ts';
import { type Judge, requireProgram, runForLines } from './compat-case.ts';

const GO_MODULE = join(import.meta.dirname, '../../tools/compat/k8s-storage');
const PACKAGE = 'k8s.io/apiserver/pkg/storage/etcd3';
/** Includes the first build, which compiles much of Kubernetes. */
const TIMEOUT_MS = 3_600_000;

/** The tests that require etcd 3.7's RangeStream. The API server falls back to Range without it. */
const EXPECTED_FAILURES: readonly RegExp[] = [
  /^TestGetListStreamMultiChunk$/,
  /^TestWatchChanSync\/RangeStream\//,
  /^TestWatchChanSyncStream(MatchesPaginated|CompactionError|Metrics\/success_)/,
];

/** A line of `go test -json`. */
interface TestEvent {
  readonly Action: string;
  readonly Test?: string;
  readonly Output?: string;
}

/** Runs the tests of Kubernetes' storage layer. They start raftline through a replacement of etcd's `embed` package. */
export const kubernetesStorage: Judge = {
  name: 'k8s-storage',
  description: `Kubernetes' own tests of ${PACKAGE}, unchanged`,
  async judge() {
    requireProgram('go');
    const lines = await runForLines(
      'go',
      ['test', '-json', '-count=1', '-vet=off', '-timeout=30m', PACKAGE],
      {
        cwd: GO_MODULE,
        env: { COMPAT_NODE: process.execPath, COMPAT_RAFTLINE: PROGRAM },
        timeout: TIMEOUT_MS,
        mayFail: true,
      },
    );
    const events: TestEvent[] = lines.filter(line => line.startsWith('{')).map(line => JSON.parse(line));
    const testsWith = (action: string) =>
      events.flatMap(({ Action, Test }) => (Action === action && Test) || []);
    const outputOf = (test: string | undefined) =>
      events.flatMap(({ Test, Output }) => (Test === test && Output?.trimEnd()) || []);
    const [started, passed, skipped, failed] = [
      testsWith('run'),
      testsWith('pass'),
      testsWith('skip'),
      testsWith('fail'),
    ];
    // A panic or a failed build ends the run early, with tests that never started.
    if (!outputOf(undefined).some(line => line === 'PASS' || line === 'FAIL'))
      return {
        summary: 'go test did not finish',
        failures: events.slice(-40).map(({ Output }) => Output?.trimEnd() ?? ''),
      };

    // A test also fails when one of its subtests does.
    const causes = failed.filter(test => !failed.some(other => other.startsWith(`${test}/`)));
    const unexpected = causes.filter(test => !EXPECTED_FAILURES.some(pattern => pattern.test(test)));
    const countTopLevel = (tests: readonly string[]) => tests.filter(test => !test.includes('/')).length;
    const summary =
      `${countTopLevel(passed)} of ${countTopLevel(started)} tests pass (${passed.length} of ${started.length} with subtests, ` +
      `${skipped.length} skipped); ${causes.length - unexpected.length} tests or subtests fail for lack of RangeStream`;
    return { summary, failures: unexpected.flatMap(test => outputOf(test).slice(-15)) };
  },
};
