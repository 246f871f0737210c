/** Classic mistakes, as patches of the independent Raft that the judge is measured with. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { applyPatch } from '../../sim/variants.ts';
import { PACKAGE } from '../../src/wire/version.ts';

export const PYTHON_RAFT = join(PACKAGE.directory, 'test/lab/judge/raft.py');

export interface Mistake {
  readonly name: string;
  /** The check that aims at the mistake. Without one, the judge is not expected to see it. */
  readonly check?: string;
  /** Each text must occur exactly once. */
  readonly patches: readonly (readonly [find: string, replace: string])[];
}

export function sourceWith({ patches }: Mistake): string {
  return patches.reduce(
    (source, [find, replace]) => applyPatch(source, { file: PYTHON_RAFT, find, replace }),
    readFileSync(PYTHON_RAFT, 'utf8'),
  );
}

const SAVE_TERM_AND_VOTE = 'replace_records(self.state_path, [term, voted_for])';
const APPEND_TO_FILE = 'write_records(self.path, "ab", entries)';
const AWAIT_COMMIT = 'await self.wait_until(lambda: self.commit_index >= index)';
const IS_UP_TO_DATE =
  '(request["last_term"], request["last_index"]) >= (self.log.term_at(last_index), last_index)';

export const MISTAKES: readonly Mistake[] = [
  {
    name: 'reply-before-commit',
    check: 'majority',
    patches: [[AWAIT_COMMIT, 'await self.wait_until(lambda: True)']],
  },
  {
    name: 'quorum-too-small',
    check: 'majority',
    patches: [['set(voters)) > len(voters)', 'set(voters)) >= len(voters) - 1']],
  },
  {
    name: 'follower-applies-uncommitted',
    check: 'majority',
    patches: [['self.commit(min(request["commit_index"], match_index))', 'self.commit(match_index)']],
  },
  { name: 'log-not-persisted', check: 'durability', patches: [[APPEND_TO_FILE, 'pass']] },
  {
    name: 'local-reads',
    check: 'deposed-leader',
    patches: [['await self.confirm_leadership()', 'pass']],
  },
  {
    name: 'read-before-first-commit',
    check: 'failover',
    patches: [
      [
        'await self.commit_in_current_term()\n            await self.confirm',
        'self.require_leader()\n            await self.confirm',
      ],
    ],
  },
  {
    name: 'no-step-down',
    check: 'deposed-leader',
    patches: [['(term, None)\n            self.become_follower()', '(term, None)']],
  },
  {
    name: 'earlier-term-accepted',
    check: 'deposed-leader',
    patches: [['if request["term"] < self.term:', 'if False:']],
  },
  {
    name: 'no-consistency-check',
    check: 'divergent-logs',
    patches: [['self.log.term_at(prev_index) != request["prev_term"]', 'False']],
  },
  {
    name: 'no-truncation',
    check: 'deposed-leader',
    patches: [
      ['self.log.term_at(entry["index"]) != entry["term"]', 'entry["index"] > self.log.last_index()'],
    ],
  },
  {
    name: 'truncation-on-every-append',
    patches: [
      [
        '        for position, entry in enumerate(entries):\n',
        '        if compacted <= prev_index < self.log.last_index():\n' +
          '            self.log.reset(self.log.snapshot, self.log.entries[:prev_index - compacted])\n' +
          '        for position, entry in enumerate(entries):\n',
      ],
    ],
  },
  { name: 'no-up-to-date-check', check: 'missing-entries', patches: [[IS_UP_TO_DATE, 'True']] },
  {
    name: 'longest-log-wins',
    check: 'longer-log',
    patches: [[IS_UP_TO_DATE, 'request["last_index"] >= last_index']],
  },
  {
    name: 'term-not-persisted',
    check: 'failover',
    patches: [[SAVE_TERM_AND_VOTE, 'replace_records(self.state_path, [0, None])']],
  },
  {
    name: 'vote-not-persisted',
    check: 'durable-vote',
    patches: [[SAVE_TERM_AND_VOTE, 'replace_records(self.state_path, [term, None])']],
  },
  {
    name: 'voting-twice',
    check: 'durable-vote',
    patches: [['self.voted_for in (None, request["candidate"])', 'True']],
  },
  {
    name: 'earlier-term-committed-by-counting',
    check: 'figure-8',
    patches: [['self.log.term_at(index) == self.term and ', '']],
  },
  {
    name: 'no-compaction',
    check: 'bounded-disk',
    patches: [['self.take_snapshot(self.commit_index)', 'pass']],
  },
  {
    name: 'snapshot-without-state',
    check: 'bounded-disk',
    patches: [['"store": dict(self.store)', '"store": {}']],
  },
  {
    name: 'installed-snapshot-not-applied',
    check: 'snapshot-catch-up',
    patches: [
      [
        'self.restore_snapshot()\n            self.report',
        'self.commit_index = snapshot["index"]\n            self.report',
      ],
    ],
  },
  {
    name: 'snapshot-without-members',
    check: 'snapshot-members',
    patches: [['self.log.configuration_at(index)["voters"]', 'self.log.snapshot["voters"]']],
  },
  {
    name: 'quorum-of-old-configuration',
    check: 'add-nodes',
    patches: [
      [
        '        self.role = "follower"\n        self.progress = {}\n        self.read_round',
        '        self.first_voters = voters\n        self.role = "follower"\n        self.progress = {}\n        self.read_round',
      ],
      ['voters = self.voters()', 'voters = self.first_voters'],
    ],
  },
  {
    name: 'overlapping-changes',
    check: 'uncommitted-change',
    patches: [['if self.configuration()["index"] > self.commit_index:', 'if False:']],
  },
  { name: 'no-fsync', patches: [['os.fsync(file.fileno())', 'pass']] },
];
