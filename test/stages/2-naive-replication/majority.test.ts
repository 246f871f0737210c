import { expect } from 'chai';
import { apply } from '../../../server/state/commands.ts';
import { Store } from '../../../server/state/store.ts';
import type { KeyWrite } from '../../../src/wire/ops.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import {
  type NaiveMessage,
  NaiveReplication,
} from '../../../stages/2-naive-replication/naive-replication.ts';

/** A leader with the given followers and one proposed write. Its messages are recorded instead of sent. */
class Leader {
  readonly store = new Store();
  readonly outcomes: Outcome[] = [];
  readonly sent: NaiveMessage<KeyWrite>[] = [];
  readonly replication: NaiveReplication<KeyWrite>;

  constructor(followers: readonly string[]) {
    const send = (_to: string, message: NaiveMessage<KeyWrite>) => this.sent.push(message) > 0;
    const { store } = this;
    this.replication = new NaiveReplication<KeyWrite>({
      store,
      apply: write => apply(store, write),
      followers,
      send,
    });
    this.replication.propose({ op: 'set', key: '/k', value: 'v' }, outcome => this.outcomes.push(outcome));
  }

  written(writer: string): void {
    this.replication.step(writer, { type: 'replicated', number: 1 });
  }
}

describe('stage 2: a write at the leader', () => {
  for (const [nodes, neededAcks] of [
    [2, 1],
    [3, 1],
    [4, 2],
    [5, 2],
  ] as const) {
    it(`a leader of ${nodes} nodes acknowledges a write when ${neededAcks} of its followers ${neededAcks === 1 ? 'has' : 'have'} written it`, () => {
      const followers = ['n2', 'n3', 'n4', 'n5'].slice(0, nodes - 1);
      const leader = new Leader(followers);
      expect(leader.sent).to.have.length(followers.length);
      for (const id of followers.slice(0, neededAcks)) {
        expect(leader.outcomes, `before ${id} has written it`).to.deep.equal([]);
        expect(leader.store.get('/k')).to.equal(undefined);
        leader.written(id);
      }
      expect(leader.outcomes).to.deep.equal([{ ok: true, rev: 1, mod: 1 }]);
      expect(leader.store.get('/k')?.value).to.equal('v');
    });
  }

  it('a duplicate acknowledgement from a follower counts once', () => {
    const leader = new Leader(['n2', 'n3', 'n4', 'n5']);
    leader.written('n2');
    leader.written('n2');
    expect(leader.outcomes).to.deep.equal([]);
    leader.written('n3');
    expect(leader.outcomes).to.have.length(1);
  });

  it('a write fails when too many followers are down to form a majority', () => {
    const leader = new Leader(['n2', 'n3']);
    leader.replication.onFollowerDown('n2');
    expect(leader.outcomes).to.deep.equal([]);
    leader.replication.onFollowerDown('n3');
    expect(leader.outcomes).to.have.length(1);
    expect(leader.outcomes[0]).to.have.nested.property('error.code', 'NO_QUORUM');
  });
});
