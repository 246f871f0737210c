import { expect } from 'chai';
import { encodeProposal } from '../../../server/disk/record.ts';
import type { Storage } from '../../../server/ports/storage.ts';
import { Replica } from '../../../server/replica/replica.ts';
import type { Store } from '../../../server/state/store.ts';
import { initialConfiguration } from '../../../src/raft/configuration.ts';
import type { Ready } from '../../../src/raft/messages.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import { Raft } from '../../../stages/8-membership/raft.ts';
import { IS_MUTATION_RUN, long } from '../../shared/long.ts';
import { responderOf } from '../../shared/responders.ts';

/** A cluster of one node, whose Ready cycles and disk the test drives. */
class SingleNode {
  readonly replica: Replica;
  readonly #callbacks: (() => void)[] = [];
  readonly #timers: (() => void)[] = [];
  #now = 0;
  #written = 0;

  constructor() {
    const noopTimer = () => ({ stop: () => {} });
    const write = ({ mark }: Pick<Ready, 'mark'>) => {
      this.#written = mark;
    };
    this.replica = new Replica({
      id: 'n1',
      stage: {
        number: 8,
        makeCore: (initialState, timing, random) => new Raft(initialState, timing, random),
      },
      recovered: {
        vote: { term: 1, votedFor: null },
        base: { index: 0, term: 0 },
        entries: [
          { index: 1, term: 1, command: initialConfiguration([{ id: 'n1', address: 'n1:1' }]), size: 64 },
        ],
        commit: 1,
      },
      storage: {
        encode: encodeProposal,
        write,
        isFull: false,
        snapshots: {},
        indexWithinBytes: () => 0,
      } as unknown as Storage<Store>,
      transport: { send: () => true, isUp: () => true },
      clock: {
        date: () => 0,
        now: () => this.#now,
        soon: run => void this.#callbacks.push(run),
        sendSoon: run => void this.#callbacks.push(run),
        after: noopTimer,
        every: (_interval, run) => {
          this.#timers.push(run);
          return { stop: () => {} };
        },
      },
      random: () => 0.5,
      queryStatus: ({ id }, _timeout, done) =>
        done({ ok: true, rev: 0, node: id, stage: 8, instance: id, role: 'uninitialised', level: 99 }),
    });
  }

  /** Completes the pending disk writes. */
  store(): void {
    this.replica.onDurable(this.#written);
  }

  runScheduled(): void {
    for (const callback of this.#callbacks.splice(0)) callback();
  }

  /** Advances time by 100 ms. */
  tick(): void {
    this.#now += 100;
    for (const run of this.#timers) run();
    this.runScheduled();
  }

  /** Advances time by ten seconds, completing disk writes at once. */
  pass(): void {
    for (let step = 0; step < 100; step += 1) {
      this.tick();
      this.store();
      this.runScheduled();
    }
  }

  /** Waits until this node is the leader, and leaves the write of its first entry pending. */
  elect(): void {
    while (this.replica.core.state.role !== 'leader') {
      this.store();
      this.tick();
    }
  }

  get now(): number {
    return this.#now;
  }

  /** Sends add-learner to the node, and returns the outcomes that the client gets. */
  add(id: string): readonly Outcome[] {
    const outcomes: Outcome[] = [];
    this.replica.requests.route(
      { op: 'add-learner', node: { id, address: `${id}:1` } },
      responderOf({ deadline: this.#now + 5_000, reply: outcome => void outcomes.push(outcome) }),
    );
    return outcomes;
  }
}

describe('a new leader whose first entry is slow to commit', () => {
  it('a write that has timed out before the first commit of a new leader is not executed', () => {
    const node = new SingleNode();
    node.elect();
    const grant = (timeout: number) =>
      node.replica.requests.route(
        { op: 'grant', ttl: 1_000 },
        responderOf({ deadline: node.now + timeout, reply: () => {} }),
      );
    grant(1_000);
    grant(60_000);
    for (let tick = 0; tick < 20; tick += 1) node.tick();
    expect(node.replica.store.leases.lastId).to.equal(0);
    node.pass();
    expect(node.replica.store.leases.lastId).to.equal(1);
  });
});

describe('stage 8: replies to membership changes', () => {
  long.unless(IS_MUTATION_RUN)(
    'a membership change is answered even if the next one starts before it is applied',
    () => {
      const node = new SingleNode();
      node.pass();
      expect(node.replica.core.state.role).to.equal('leader');
      const first = node.add('n2');
      node.runScheduled();
      node.store(); // committed, and applied in the next Ready cycle
      const second = node.add('n3');
      node.pass();
      expect([...first, ...second].map(({ ok }) => ok)).to.deep.equal([true, true]);
    },
  );
});
