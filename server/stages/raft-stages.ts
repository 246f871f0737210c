import { withDefaultChapters } from '../../src/raft/core.ts';
import { Raft as Raft4 } from '../../stages/4-log-replication/raft.ts';
import { Raft as Raft5 } from '../../stages/5-heartbeats/raft.ts';
import { Raft as Raft6 } from '../../stages/6-election/raft.ts';
import { Raft as Raft7 } from '../../stages/7-compaction/raft.ts';
import { Raft as Raft8 } from '../../stages/8-membership/raft.ts';
import type { RaftStage } from '../replica/replica.ts';

type CoreFactory = RaftStage['makeCore'];

/** The Raft core of each stage from 4 on, used by real nodes and by the lab's web page. */
export const RAFT_STAGES: readonly {
  readonly number: number;
  readonly title: string;
  /** Stages 4 and 5 need the id of their fixed leader; later stages ignore it. */
  readonly make: (leader: string) => CoreFactory;
}[] = [
  {
    number: 4,
    title: 'log replication',
    make: leader => initialState => withDefaultChapters(new Raft4(initialState, leader)),
  },
  {
    number: 5,
    title: 'heartbeats',
    make: leader => (initialState, timing) => withDefaultChapters(new Raft5(initialState, timing, leader)),
  },
  {
    number: 6,
    title: 'election',
    make:
      () =>
      (...args) =>
        withDefaultChapters(new Raft6(...args)),
  },
  {
    number: 7,
    title: 'compaction',
    make:
      () =>
      (...args) =>
        withDefaultChapters(new Raft7(...args)),
  },
  {
    number: 8,
    title: 'membership',
    make:
      () =>
      (...args) =>
        new Raft8(...args),
  },
];
