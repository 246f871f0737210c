import { expect } from 'chai';
import { Headroom } from '../../../../server/memory/headroom.ts';
import { Ledger } from '../../../../server/memory/ledger.ts';
import { UNLIMITED_HEAP } from '../../../../server/ports/memory.ts';
import type { Pipeline, Responder } from '../../../../server/ports/requests.ts';
import { Writes } from '../../../../server/replica/writes/writes.ts';
import { failure } from '../../../../src/wire/errors.ts';
import { failed } from '../../../../src/wire/reply.ts';
import { responderOf } from '../../../shared/responders.ts';

const ledger = new Ledger(UNLIMITED_HEAP);

/** The writes of a follower of n2, and those that it has forwarded, in order. */
function setUp() {
  const state = { role: 'follower', leader: 'n2', term: 1, hasQuorum: true, configuration: { nodes: {} } };
  const context = {
    state,
    clock: { now: () => 0 },
    ledger,
    store: { level: 0 },
    memory: new Headroom(ledger),
    leaderTimeout: 1_000,
    storage: { isFull: false },
    scheduleReadyCycle: () => {},
  };
  const inFlight = new Map<string, Responder>();
  const forwarder = {
    forward: ({ key }: { key: string }, responder: Responder) => inFlight.set(key, responder),
    bypassSilentLeaders: () => [],
  };
  const featureLevel = { checkLeaderSupport: () => undefined };
  const writes = new Writes(context as never, { forwarding: forwarder, featureLevel } as never);
  const submit = (key: string, pipeline?: Pipeline) =>
    writes.submit(
      { op: 'set', key, value: '' },
      responderOf({ deadline: 5_000, reply: () => {}, ...(pipeline && { pipeline }) }),
    );
  const rejectAsDeposed = (key: string) => {
    const responder = inFlight.get(key);
    inFlight.delete(key);
    responder?.reply(failed(failure('NOT_LEADER', 'deposed')));
  };

  return { state, writes, inFlight, submit, rejectAsDeposed };
}

describe('writes that a follower forwards', () => {
  it('pipelined writes keep their order while another client’s write waits for a leader', () => {
    const { state, writes, inFlight, submit, rejectAsDeposed } = setUp();
    const pipeline = { rev: 0 };
    submit('/other');
    submit('/first', pipeline);
    rejectAsDeposed('/other');
    submit('/second', pipeline);
    rejectAsDeposed('/first');
    Object.assign(state, { leader: 'n3', term: 2 });
    writes.onLeaderChange();

    expect([...inFlight.keys()]).to.deep.equal(['/other', '/first', '/second']);
  });

  it('pipelined writes keep their order when the leader steps down before appending them', () => {
    const { state, writes, inFlight, submit } = setUp();
    const pipeline = { rev: 0 };
    Object.assign(state, { role: 'leader', leader: 'n1' });
    submit('/first', pipeline);
    Object.assign(state, { role: 'follower', leader: 'n3', term: 2 });
    submit('/second', pipeline);
    writes.propose();

    expect([...inFlight.keys()]).to.deep.equal(['/first', '/second']);
  });
});
