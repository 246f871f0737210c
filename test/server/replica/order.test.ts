import { expect } from 'chai';
import { encodeProposal } from '../../../server/disk/record.ts';
import { type Client, NATIVE_WATCH_TERMS } from '../../../server/ports/requests.ts';
import type { Storage } from '../../../server/ports/storage.ts';
import { Replica } from '../../../server/replica/replica.ts';
import type { Store } from '../../../server/state/store.ts';
import { initialConfiguration } from '../../../src/raft/configuration.ts';
import { withDefaultChapters } from '../../../src/raft/core.ts';
import { Raft } from '../../../stages/4-log-replication/raft.ts';
import { responderOf } from '../../shared/responders.ts';

const CONFIGURATION = initialConfiguration(['n1', 'n2'].map(id => ({ id, address: `${id}:1` })));

describe('stage 4: requests that a node answers from its own store', () => {
  it('a node answers reads and watches in the order sent, so that no reply shows an earlier revision', () => {
    const noopTimer = () => ({ stop: () => {} });
    const { requests } = new Replica({
      id: 'n2',
      stage: { number: 4, makeCore: initialState => withDefaultChapters(new Raft(initialState, 'n1')) },
      recovered: {
        vote: { term: 1, votedFor: 'n1' },
        base: { index: 0, term: 0 },
        entries: [{ index: 1, term: 1, command: CONFIGURATION, size: 64 }],
        commit: 1,
      },
      storage: {
        encode: encodeProposal,
        write: () => {},
        isFull: false,
        snapshots: {},
      } as unknown as Storage<Store>,
      transport: { send: () => true, isUp: () => true },
      clock: {
        date: () => 0,
        now: () => 0,
        soon: () => {},
        sendSoon: () => {},
        after: noopTimer,
        every: noopTimer,
      },
      random: () => 0.5,
    });
    const outcomes: string[] = [];
    const client = { watchTerms: NATIVE_WATCH_TERMS, setListener: () => {} } as unknown as Client;
    const responderFor = (op: string) =>
      responderOf({ client, deadline: 1_000, reply: () => void outcomes.push(op) });
    requests.route({ op: 'watch', prefix: '/' }, responderFor('watch'));
    requests.route({ op: 'get', key: '/a' }, responderFor('get'));
    expect(outcomes).to.deep.equal(['watch', 'get']);
  });
});
