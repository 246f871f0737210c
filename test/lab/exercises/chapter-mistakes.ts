/** A mistake in a whole chapter: replacements in its plain solution, and the rule that the report must name. */
export interface ChapterMistake {
  readonly chapter: string;
  readonly title: string;
  readonly edits: readonly (readonly [find: string, replace: string])[];
  readonly rule: string;
}

/** Mistakes that are safe and get stuck, or that no one-line mutant makes. `npm run mutate -- chapters` tries the others. */
export const CHAPTER_MISTAKES: readonly ChapterMistake[] = [
  {
    chapter: '4/chapter',
    title: 'commits an entry of an earlier term by counting',
    edits: [['isStored && log.termAt(n) === term', 'isStored']],
    rule: 'a leader commits no entry of an earlier term by counting replicas (§5.4.2) the commit index of n1: is 3, but should be 1',
  },
  {
    chapter: '4/chapter',
    title: 'remembers the progress of its followers from an earlier term',
    edits: [
      ['progress.clear();', ''],
      [
        'for (const peer of peers) progress.set',
        'for (const peer of peers) if (!progress.has(peer)) progress.set',
      ],
    ],
    rule: 'a re-elected leader resets the progress of its followers',
  },
  {
    chapter: '5/chapter',
    title: 'sends every follower its own commit index',
    edits: [['Math.min(commitIndex, progress.matchIndex)', 'commitIndex']],
    rule: 'a heartbeat commits no entry that the follower has not acknowledged',
  },
  {
    chapter: '5/chapter',
    title: 'counts responses, and not the nodes that sent them',
    edits: [
      ['#round = 0;', '#round = 0; #responses = new Map<number, number>();'],
      [
        'if (round > progress.ackedRound) progress.ackedRound = round;',
        'this.#responses.set(round, (this.#responses.get(round) ?? 0) + 1);',
      ],
      [
        'quorum.majorityValue(voter => (voter === id ? this.#round : (progress.get(voter)?.ackedRound ?? 0)))',
        'quorum.voters.length === 1 ? this.#round : Math.max(0, ...[...this.#responses].filter(([, n]) => n + 1 > quorum.voters.length / 2).map(([round]) => round))',
      ],
    ],
    rule: 'a repeated response counts once',
  },
  {
    chapter: '5/chapter',
    title: 'sends heartbeats in every Ready cycle',
    edits: [['else if (this.#ticksSinceRound < this.#timing.heartbeatTicks) return;', '']],
    rule: "never stop exchanging messages: 'heartbeat' from n1; 'heartbeat-answer' from n2, n3",
  },
  {
    chapter: '6/chapter',
    title: 'restarts the election timer on a heartbeat of an earlier term',
    edits: [
      [
        'if (message.term < term) this.#reject',
        "if (message.type === 'heartbeat') this.#restartTimer(); if (message.term < term) this.#reject",
      ],
    ],
    rule: 'a heartbeat of an earlier term does not restart the timer (§5.2)',
  },
  {
    chapter: '6/chapter',
    title: 'keeps its vote only in memory',
    edits: [
      ['#electionTimeout = 0;', '#electionTimeout = 0; #votedFor = new Map<number, string>();'],
      [
        'const { term, votedFor } = this.#state;',
        'const { term } = this.#state; const votedFor = this.#votedFor.get(term) ?? this.#state.votedFor;',
      ],
      ['this.#state.setTermAndVote(term, from);', 'this.#votedFor.set(term, from);'],
    ],
    rule: 'A node persists its term, its vote and its entries before it responds',
  },
  {
    chapter: '7/chapter',
    title: 'always returns true from restore',
    edits: [
      [
        'return this.#state.restore(snapshot, configuration);',
        'this.#state.restore(snapshot, configuration); return true;',
      ],
    ],
    rule: 'the log on disk is reset to a snapshot that conflicts with it',
  },
  {
    chapter: '7/chapter',
    title: 'acknowledges a snapshot to the node that sent it, although another one leads by now',
    edits: [
      ['readonly #state: State;', 'readonly #state: State; #sender: string | undefined;'],
      [
        'if (message.lastIndex > this.#state.commitIndex)',
        'this.#sender ??= from; if (message.lastIndex > this.#state.commitIndex)',
      ],
      [
        "sendWhenDurable(leader, { type: 'appended'",
        "sendWhenDurable(this.#sender ?? leader, { type: 'appended'",
      ],
    ],
    rule: 'an installed snapshot is acknowledged to the current leader',
  },
  {
    chapter: '8/chapter',
    title: 'finishes a joint configuration only if its entry is of the current term',
    edits: [
      [
        'if (configuration.old) this.#append',
        'if (configuration.old && this.#state.log.termAt(configurationIndex) === this.#state.term) this.#append',
      ],
    ],
    rule: 'a new leader finishes the uncommitted joint configuration of an earlier term (§6)',
  },
  {
    chapter: '8/chapter',
    title: 'keeps the phase of a change in memory, where the next leader does not find it',
    edits: [
      ['#isRetiring = false;', '#isRetiring = false; #isJoint = false;'],
      ['this.cancelChange();', 'this.cancelChange(); this.#isJoint = true;'],
      [
        'if (configuration.old) this.#appendConfiguration(finalConfiguration(configuration));',
        'if (this.#isJoint) { this.#isJoint = false; this.#appendConfiguration(finalConfiguration(configuration)); }',
      ],
    ],
    rule: 'a new leader finishes the uncommitted joint configuration of an earlier term (§6)',
  },
  {
    chapter: '8/chapter',
    title: 'waits for every voter to catch up',
    edits: [['!from.voters.includes(id)', 'id !== this.#state.id']],
    rule: 'still waits for [n4] to catch up',
  },
  {
    chapter: '8/chapter',
    title: 'waits for only one of the new voters',
    edits: [
      [
        'this.laggingVoters?.length ||',
        'this.laggingVoters?.length === (this.#pendingChange.rounds.size || 1) ||',
      ],
    ],
    rule: 'has given n5 a vote, although n5 lacks an entry',
  },
  {
    chapter: '8/chapter',
    title: 'campaigns by the committed configuration',
    edits: [['quorum.has(id) || [...voters', '[...voters']],
    rule: 'a node campaigns by its latest configuration, even if that is not committed',
  },
  {
    chapter: '8/chapter',
    title: 'steps down, when removed, before the new configuration is committed',
    edits: [
      [
        'if (configurationIndex > commitIndex) return;',
        'if (!this.#state.quorum.has(id)) this.#startRetiring(); if (configurationIndex > commitIndex) return;',
      ],
    ],
    rule: 'a removed leader leads until the new configuration is committed (§6)',
  },
];
