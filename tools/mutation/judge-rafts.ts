/** The two independent Rafts that the judge is measured with, and how to run each with a planted mistake. */
import { execFileSync, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PACKAGE } from '../../src/wire/version.ts';
import { MISTAKES, sourceWith } from './judge-mistakes.ts';

export const GO_RAFT = join(PACKAGE.directory, 'test/lab/judge/go-raft');

export interface Raft {
  readonly name: string;
  /** The check that aims at each mistake. Without one, the judge is not expected to see it in this program. */
  readonly mistakes: readonly { readonly name: string; readonly check?: string | undefined }[];
  /** Builds in `directory`, and returns the command line for a mistake, or for the correct program. */
  build(directory: string): (mistake?: string) => string[];
}

const GO_MISTAKES: Readonly<Record<string, string | undefined>> = {
  'reply-before-commit': 'majority',
  'quorum-too-small': 'majority',
  'follower-applies-uncommitted': 'majority',
  'match-index-from-log': 'late-replies',
  'no-backtracking': 'catch-up',
  'log-not-persisted': 'durability',
  'torn-record-crashes': 'torn-record',
  'torn-record-kept': 'torn-record',
  'no-heartbeats': 'heartbeats',
  'read-quorum-too-small': 'stale-reads',
  'follower-reads': 'stale-reads',
  'reads-wait-for-write': 'restart-reads',
  'vote-kept-in-new-term': 'elections',
  'no-step-down': 'elections',
  'term-not-persisted': 'elections',
  'pre-votes-count-as-votes': 'elections',
  'election-quorum-too-small': 'elections',
  'no-second-campaign': 'elections',
  'own-vote-not-recorded': 'elections',
  'votes-not-cleared': 'old-votes',
  'late-vote-counts': 'late-votes',
  'voting-twice': 'durable-vote',
  'vote-not-persisted': 'durable-vote',
  'vote-cleared-by-heartbeat': 'kept-vote',
  'follower-term-not-persisted': 'failover',
  'read-before-first-commit': 'new-leader-reads',
  'local-reads': 'deposed-leader',
  'earlier-term-accepted': 'deposed-leader',
  'no-truncation': 'deposed-leader',
  'truncation-not-persisted': 'deposed-leader',
  'overwritten-write-acknowledged': 'deposed-leader',
  'read-confirmed-by-earlier-round': 'late-heartbeats',
  'no-consistency-check': 'divergent-logs',
  'heartbeat-not-checked': 'divergent-logs',
  'commit-beyond-verified': 'divergent-logs',
  'truncation-on-every-append': 'late-requests',
  'no-up-to-date-check': 'missing-entries',
  'only-last-term-compared': 'missing-entries',
  'longest-log-wins': 'longer-log',
  'term-and-index-both-required': 'longer-log',
  'earlier-term-committed-by-counting': 'figure-8',
  'match-index-kept': 're-elected-leader',
  'earlier-term-reply-counts': 're-elected-leader',
  'no-deduplication': 'exactly-once',
  'deduplication-before-log': 'exactly-once',
  'sessions-not-in-snapshot': 'exactly-once',
  'no-compaction': 'bounded-disk',
  'snapshot-without-state': 'bounded-disk',
  'installed-snapshot-not-applied': 'snapshot-catch-up',
  'installed-snapshot-not-persisted': 'snapshot-catch-up',
  'stale-snapshot-installed': 'late-snapshot',
  'last-term-lost-in-snapshot': 'compacted-vote',
  'quorum-of-old-configuration': 'add-nodes',
  'configuration-not-restored': 'replace-nodes',
  'joint-new-voters-alone': 'non-voters',
  'outsider-campaigns': undefined,
  'removed-leader-counts-itself': undefined,
  'overlapping-changes': 'uncommitted-change',
  'change-acknowledged-before-commit': 'uncommitted-change',
  'truncated-configuration-kept': 'uncommitted-change',
  'snapshot-without-members': 'snapshot-members',
  'fixed-timeout': undefined,
  'term-in-reply-ignored': undefined,
  'earlier-candidate-accepted': undefined,
  'timer-reset-on-rejection': undefined,
  'no-fsync': undefined,
  'reply-before-write': undefined,
  'joint-old-voters-alone': undefined,
  'removed-leader-stays': undefined,
  'candidate-ignores-leader': undefined,
  'heartbeat-keeps-timer': undefined,
  'snapshot-with-latest-members': undefined,
  'conflicting-log-kept-after-snapshot': undefined,
};

/** The interpreter itself, since a launcher such as pyenv's would slow down every restart of a node. */
export function findPython(): string | undefined {
  const { status, stdout } = spawnSync('python3', ['-c', 'import sys; print(sys.executable)'], {
    encoding: 'utf8',
  });
  return status === 0 ? stdout.trim() : undefined;
}

export const hasGo = (): boolean => spawnSync('go', ['version']).status === 0;

/** Keeps asyncio from loading OpenSSL. */
const WITHOUT_TLS = 'import sys; sys.modules["ssl"] = None; ';
const COMPILE_SCRIPT = 'import py_compile, sys; py_compile.compile(*sys.argv[1:], doraise=True)';

export const PYTHON: Raft = {
  name: 'python',
  mistakes: MISTAKES,
  build(directory) {
    const python = findPython();
    if (python === undefined) throw new Error('cannot run python3; --raft go measures without it');
    // Starting Python takes most of the CPU time of a run. Bytecode, no TLS and no site-packages (-S) halve that.
    return (name = 'correct') => {
      const mistake = MISTAKES.find(mistake => mistake.name === name) ?? { name, patches: [] };
      const [source, bytecode] = [join(directory, `${name}.py`), join(directory, `${name}.pyc`)];
      writeFileSync(source, `${WITHOUT_TLS}${sourceWith(mistake)}`);
      execFileSync(python, ['-S', '-c', COMPILE_SCRIPT, source, bytecode]);
      return [python, '-S', bytecode];
    };
  },
};

export const GO: Raft = {
  name: 'go',
  mistakes: Object.entries(GO_MISTAKES).map(([name, check]) => ({ name, check })),
  build(directory) {
    if (!hasGo()) throw new Error('cannot run go; --raft python measures without it');
    const path = join(directory, process.platform === 'win32' ? 'raft.exe' : 'raft');
    execFileSync('go', ['build', '-buildvcs=false', '-o', path, '.'], { cwd: GO_RAFT });
    return name => (name === undefined ? [path] : ['env', `MISTAKE=${name}`, path]);
  },
};
