import { expect } from 'chai';
import { encodeProposal } from '../../../server/disk/record.ts';
import type { NodeMessage } from '../../../server/peers/codec.ts';
import type { Storage } from '../../../server/ports/storage.ts';
import { Replica } from '../../../server/replica/replica.ts';
import type { Store } from '../../../server/state/store.ts';
import { initialConfiguration } from '../../../src/raft/configuration.ts';
import { withDefaultChapters } from '../../../src/raft/core.ts';
import { Raft } from '../../../stages/5-heartbeats/raft.ts';
import { responderOf } from '../../shared/responders.ts';

const CONFIGURATION = initialConfiguration(['n1', 'n2', 'n3'].map(id => ({ id, address: `${id}:1` })));

/** Starts n2 with an RNG that always returns `randomValue`, and returns the ids of its first ReadIndex requests. */
function firstReadIndexIds(randomValue: number): readonly number[] {
  const sent: NodeMessage[] = [];
  const callbacks: (() => void)[] = [];
  const entry = { index: 1, term: 1, command: CONFIGURATION, size: 64 };
  const noopTimer = () => ({ stop: () => {} });
  const replica = new Replica({
    id: 'n2',
    stage: {
      number: 5,
      makeCore: (initialState, timing) => withDefaultChapters(new Raft(initialState, timing, 'n1')),
    },
    recovered: {
      vote: { term: 1, votedFor: 'n1' },
      base: { index: 0, term: 0 },
      entries: [entry],
      commit: 1,
    },
    storage: {
      encode: encodeProposal,
      write: () => {},
      isFull: false,
      snapshots: {},
    } as unknown as Storage<Store>,
    transport: { send: (_to, message) => sent.push(message) > 0, isUp: () => true },
    clock: {
      date: () => 0,
      now: () => 0,
      soon: run => void callbacks.push(run),
      sendSoon: run => void callbacks.push(run),
      after: noopTimer,
      every: noopTimer,
    },
    random: () => randomValue,
  });
  for (let read = 0; read < 3; read += 1) {
    const responder = responderOf({ deadline: 1_000, reply: () => {} });
    replica.requests.route({ op: 'get', key: 'k', read: 'linearizable' }, responder);
    for (const callback of callbacks.splice(0)) callback();
  }
  return sent.flatMap(message => (message.type === 'read-index' ? [message.number] : []));
}

describe('stage 5: ReadIndex request ids', () => {
  it('a restarted node uses new read ids, so that a late reply confirms none of its reads', () => {
    const before = firstReadIndexIds(0.2);
    const after = firstReadIndexIds(0.7);
    expect(before).to.have.length(3);
    expect(new Set([...before, ...after]).size).to.equal(6);
  });
});
