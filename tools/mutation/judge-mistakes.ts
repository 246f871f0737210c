/** Classic mistakes, as patches of the independent Raft that the judge is measured with. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { applyPatch } from '../../sim/mutants/variants.ts';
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
  {
    name: 'match-index-from-log',
    check: 'late-replies',
    patches: [
      ['progress.match_index = reply["next_index"] - 1', 'progress.match_index = self.log.last_index()'],
    ],
  },
  { name: 'log-not-persisted', check: 'durability', patches: [[APPEND_TO_FILE, 'pass']] },
  { name: 'torn-record-crashes', check: 'torn-record', patches: [[' if line.endswith(b"\\n")]', ']']] },
  {
    name: 'torn-record-kept',
    check: 'torn-record',
    patches: [
      [
        '        self.reset(self.snapshot, self.entries)\n',
        '        if not os.path.exists(path):\n            self.reset(self.snapshot, self.entries)\n',
      ],
      [
        '        return [json.loads(line) for line in file if line.endswith(b"\\n")]',
        '        records = []\n        try:\n            for line in file:\n                records.append(json.loads(line))\n        except ValueError:\n            pass\n        return records',
      ],
    ],
  },
  {
    name: 'follower-reads',
    check: 'stale-reads',
    patches: [
      ['if request.get("read") != "stale":', 'if request.get("read") != "stale" and self.role == "leader":'],
    ],
  },
  {
    name: 'read-quorum-too-small',
    check: 'stale-reads',
    patches: [
      [
        'self.is_quorum(self.acknowledged_by(lambda progress: progress.read_round >= read_round))',
        'len(self.acknowledged_by(lambda progress: progress.read_round >= read_round)) > 1',
      ],
    ],
  },
  {
    name: 'reads-wait-for-write',
    check: 'restart-reads',
    patches: [
      [
        'await self.commit_in_current_term()\n            await self.confirm',
        'self.require_leader()\n            await self.wait_until(lambda: self.log.term_at(self.commit_index) == self.term)\n            await self.confirm',
      ],
    ],
  },
  {
    name: 'heartbeat-keeps-timer',
    check: 'elections',
    patches: [['        self.reset_election_timer()\n        return True', '        return True']],
  },
  {
    name: 'no-second-campaign',
    check: 'elections',
    patches: [['self.role != "leader" and self.id in', 'self.role == "follower" and self.id in']],
  },
  {
    name: 'own-vote-not-recorded',
    check: 'elections',
    patches: [['(self.term + 1, self.id)', '(self.term + 1, None)']],
  },
  {
    name: 'vote-kept-in-new-term',
    check: 'elections',
    patches: [['(term, None)\n', '(term, self.voted_for)\n']],
  },
  {
    name: 'equal-log-rejected',
    check: 'elections',
    patches: [['request["last_index"]) >= (', 'request["last_index"]) > (']],
  },
  {
    name: 'votes-not-cleared',
    check: 'old-votes',
    patches: [['self.votes = set()', 'self.votes = getattr(self, "votes", set())']],
  },
  { name: 'late-vote-counts', check: 'late-votes', patches: [[' and self.term == request["term"]:', ':']] },
  {
    name: 'vote-cleared-on-step-down',
    check: 'kept-vote',
    patches: [
      [
        '        self.progress = {}\n        for _,',
        '        self.voted_for = None\n        self.progress = {}\n        for _,',
      ],
      // A no-op at the start of each term hides the mistake from `durable-vote`.
      [
        '{sorted(self.votes)}")\n',
        '{sorted(self.votes)}")\n            self.log.write([{"index": self.log.last_index() + 1, "term": self.term}])\n',
      ],
    ],
  },
  {
    name: 'vote-cleared-by-heartbeat',
    check: 'durable-vote',
    patches: [
      [
        '        self.become_follower()\n        self.reset_election_timer()',
        '        self.become_follower()\n        self.voted_for = None\n        self.reset_election_timer()',
      ],
    ],
  },
  {
    name: 'follower-term-not-persisted',
    check: 'failover',
    patches: [['self.save_term_and_vote(term, None)', 'self.term, self.voted_for = term, None']],
  },
  {
    name: 'local-reads',
    check: 'deposed-leader',
    patches: [['await self.confirm_leadership()', 'pass']],
  },
  {
    name: 'read-before-first-commit',
    check: 'new-leader-reads',
    patches: [
      [
        'await self.commit_in_current_term()\n            await self.confirm',
        'self.require_leader()\n            await self.confirm',
      ],
    ],
  },
  {
    name: 'no-step-down',
    check: 'elections',
    patches: [['(term, None)\n            self.become_follower()', '(term, None)']],
  },
  {
    name: 'earlier-term-accepted',
    check: 'deposed-leader',
    patches: [['if request["term"] < self.term:', 'if False:']],
  },
  {
    name: 'overwritten-write-acknowledged',
    check: 'deposed-leader',
    patches: [['future.set_exception(Rejected("leadership was lost"))', 'future.set_result(None)']],
  },
  {
    name: 'truncation-not-persisted',
    check: 'deposed-leader',
    patches: [
      [
        'self.entries[self.offset(entry["index"]):] = [entry]',
        'self.entries += [entry] if entry["index"] > self.last_index() else []',
      ],
    ],
  },
  {
    name: 'read-confirmed-by-earlier-round',
    check: 'late-heartbeats',
    patches: [['progress.read_round = read_round', 'progress.read_round = self.read_round']],
  },
  {
    name: 'commit-beyond-verified',
    check: 'divergent-logs',
    patches: [
      ['min(request["commit_index"], match_index)', 'min(request["commit_index"], self.log.last_index())'],
    ],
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
    check: 'late-requests',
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
    name: 'only-last-term-compared',
    check: 'missing-entries',
    patches: [[IS_UP_TO_DATE, 'request["last_term"] >= self.log.term_at(last_index)']],
  },
  {
    name: 'term-and-index-both-required',
    check: 'longer-log',
    patches: [
      [
        IS_UP_TO_DATE,
        'request["last_term"] >= self.log.term_at(last_index) and request["last_index"] >= last_index',
      ],
    ],
  },
  {
    name: 'longest-log-wins',
    check: 'longer-log',
    patches: [[IS_UP_TO_DATE, 'request["last_index"] >= last_index']],
  },
  {
    name: 'term-not-persisted',
    check: 'elections',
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
    name: 'match-index-kept',
    check: 're-elected-leader',
    patches: [
      [
        '            self.spawn(self.replicate(',
        '            self.progress[peer].match_index = MATCH_INDEXES.get(peer, 0)\n            self.spawn(self.replicate(',
      ],
      [
        'progress.match_index = reply["next_index"] - 1',
        'progress.match_index = MATCH_INDEXES[peer] = reply["next_index"] - 1',
      ],
      ['RPC_TIMEOUT_S = 2\n', 'RPC_TIMEOUT_S = 2\nMATCH_INDEXES = {}\n'],
    ],
  },
  {
    name: 'no-deduplication',
    check: 'exactly-once',
    patches: [['entry["seq"] <= self.sessions.get(entry["session"], 0)', 'False']],
  },
  {
    name: 'deduplication-before-log',
    check: 'exactly-once',
    patches: [
      ['entry["seq"] <= self.sessions.get(entry["session"], 0)', 'False'],
      [
        '            command.update(',
        '            if request["seq"] <= self.sessions.get(str(request["session"]), 0):\n                return {}\n            command.update(',
      ],
    ],
  },
  {
    name: 'sessions-not-in-snapshot',
    check: 'exactly-once',
    patches: [['"sessions": dict(self.sessions)', '"sessions": {}']],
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
    name: 'installed-snapshot-not-persisted',
    check: 'snapshot-catch-up',
    patches: [
      [
        'self.log.reset(snapshot, self.log.after(snapshot["index"]) if matches else [])',
        'self.log.snapshot, self.log.entries = snapshot, []',
      ],
    ],
  },
  {
    name: 'stale-snapshot-installed',
    check: 'late-snapshot',
    patches: [['if snapshot["index"] > self.commit_index:', 'if True:']],
  },
  {
    name: 'last-term-lost-in-snapshot',
    check: 'compacted-vote',
    patches: [
      [
        IS_UP_TO_DATE,
        '(request["last_term"], request["last_index"]) >= (self.log.entries[-1]["term"] if self.log.entries else 0, last_index)',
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
    name: 'configuration-not-restored',
    check: 'replace-nodes',
    patches: [
      [
        '            self.entries[self.offset(entry["index"]):] = [entry]',
        '            entry.pop("voters", None)\n            self.entries[self.offset(entry["index"]):] = [entry]',
      ],
      ['        self.snapshot = records[0]\n', '        self.snapshot = {**records[0], "voters": voters}\n'],
    ],
  },
  {
    name: 'learner-counts',
    check: 'non-voters',
    patches: [
      ['len(set(ids) & set(voters))', 'len(set(ids) & (set(voters) | LEARNERS))'],
      [
        'for peer in set(self.voters()) - {self.id} - set(self.progress)',
        'for peer in (set(self.voters()) | LEARNERS) - {self.id} - set(self.progress)',
      ],
      [
        '        if op in ("ping", "add-learner"):\n',
        '        if op == "add-learner":\n            LEARNERS.add(request["node"]["id"])\n        if op in ("ping", "add-learner"):\n',
      ],
      ['RPC_TIMEOUT_S = 2\n', 'RPC_TIMEOUT_S = 2\nLEARNERS = set()\n'],
    ],
  },
  {
    name: 'large-change-accepted',
    check: 'non-voters',
    patches: [['len(set(members) ^ set(self.voters())) > 1', 'False']],
  },
  {
    name: 'removed-leader-counts-itself',
    check: 'removed-leader',
    patches: [['set(ids) & set(voters)', 'set(ids) & {self.id, *voters}']],
  },
  {
    name: 'truncated-configuration-kept',
    check: 'uncommitted-change',
    patches: [
      [
        '        self.tasks = set()\n',
        '        self.tasks = set()\n        self.latest = self.log.configuration_at(self.log.last_index())\n',
      ],
      [
        '        return self.log.configuration_at(self.log.last_index())',
        '        latest = self.log.configuration_at(self.log.last_index())\n' +
          '        if latest["index"] >= self.latest["index"]:\n' +
          '            self.latest = latest\n' +
          '        return self.latest',
      ],
    ],
  },
  {
    name: 'change-before-first-commit',
    check: 'early-change',
    patches: [
      [
        'await self.commit_in_current_term()\n        if self.conf',
        'self.require_leader()\n        if self.conf',
      ],
    ],
  },
  {
    name: 'overlapping-changes',
    check: 'uncommitted-change',
    patches: [['if self.configuration()["index"] > self.commit_index:', 'if False:']],
  },
  { name: 'fixed-timeout', patches: [['random.uniform(*ELECTION_TIMEOUT_S)', 'ELECTION_TIMEOUT_S[0]']] },
  { name: 'no-fsync', patches: [['os.fsync(file.fileno())', 'pass']] },
];
