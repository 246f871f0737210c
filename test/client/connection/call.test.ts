import { expect } from 'chai';
import { Call, type CallRequest, type Fields } from '../../../client/connection/call.ts';
import { InFlightCalls, type Link } from '../../../client/connection/link.ts';
import { isDiscardable, Outbox } from '../../../client/connection/outbox.ts';
import type { Clock } from '../../../src/ports/clock.ts';
import { LIMITS } from '../../../src/wire/limits.ts';

const callOf = (op: string, fields: Fields = {}, request: Partial<CallRequest> = {}) =>
  new Call({ now: () => 1_000 } as Clock, { op, fields, timeout: 100, ...request });

function settled(op: string): Call {
  const call = callOf(op);
  call.succeed({ ok: true, rev: 1 }, '');
  return call;
}

describe('a call', () => {
  it('its fields and its timeout are checked before it is sent', () => {
    for (const name of ['id', 'op', 'timeout'])
      expect(() => callOf('get', { [name]: 1 })).to.throw(`"${name}" is a reserved field`);
    for (const timeout of [0, 1.5]) expect(() => callOf('get', {}, { timeout })).to.throw('positive integer');
    expect(callOf('get', {}, { timeout: 1 })).to.include({ deadline: 1_001, isInternal: false });
  });

  it('its line leaves room for the envelope, and only a large write may be longer', () => {
    const value = 'x'.repeat(LIMITS.line - 128 - 'set{"value":""}'.length);
    expect(JSON.parse(callOf('set', { value }).encodeAttempt(1, 1_000)).value).to.have.length(value.length);
    expect(() => callOf('set', { value: `${value}x` })).to.throw('maximum line length');
    expect(callOf('set', { value, large: true }).encodeAttempt(1, 1_000).slice(0, 60)).to.include(
      '"large":true',
    );
  });

  it('each attempt has the remaining time as its timeout, counted from the first attempt if it has a longer timeout once sent', () => {
    const timeoutsAt = (call: Call, ...times: number[]) =>
      times.map(now => JSON.parse(call.encodeAttempt(1, now)).timeout);
    expect(timeoutsAt(callOf('get'), 999.5, 1_040.5, 1_200)).to.deep.equal([100, 60, 1]);
    expect(timeoutsAt(callOf('auth', {}, { sentTimeout: 500 }), 1_050, 1_150)).to.deep.equal([500, 400]);
  });

  it('its operation and the session of its caller decide whether it is numbered, repeatable and bound to a cluster', () => {
    const cases: [string, Fields, boolean[]][] = [
      ['get', {}, [false, true, false]],
      ['session', {}, [false, true, false]],
      ['watch', {}, [false, true, true]],
      ['set', {}, [true, false, true]],
      ['grant', {}, [true, false, false]],
      ['grant', { session: 1, seq: 1 }, [false, true, true]],
      ['grant', { session: 1 }, [false, false, false]],
      ['grant', { seq: 1 }, [false, false, false]],
      ['unknown', {}, [false, false, true]],
    ];
    for (const [op, fields, expected] of cases) {
      const { needsSessionStamp, isRepeatable, isClusterBound } = callOf(op, fields);
      expect([needsSessionStamp, isRepeatable, isClusterBound], op).to.deep.equal(expected);
    }
    const grant = Object.assign(callOf('grant'), { sessionStamp: { session: 1, seq: 1 } });
    expect(grant.isClusterBound).to.equal(true);
    expect(['get', 'watch', 'backup', 'set'].filter(op => isDiscardable(callOf(op)))).to.deep.equal(['get']);
  });

  it('a resent call accepts one late success, until it is settled or overdue', () => {
    const calls = new InFlightCalls();
    const resend = (...resent: Call[]) => {
      for (const [index, call] of resent.entries()) calls.markResent(index, call);
    };
    resend(callOf('get'), callOf('get'), settled('get'));
    const taken = [
      calls.takeForReply(0, true)?.op,
      calls.takeForReply(1, false),
      calls.takeForReply(2, true),
    ];
    expect([...taken, calls.isIdle]).to.deep.equal(['get', undefined, undefined, true]);
    for (const [call, now, isIdle] of [
      [settled('get'), 1_000, true],
      [callOf('get'), 1_100, true],
      [callOf('get'), 1_099, false],
    ] as const) {
      resend(call);
      calls.pruneResent(now);
      expect(calls.isIdle).to.equal(isIdle);
    }
    calls.set(-1, callOf('get'));
    calls.set(1, callOf('get'));
    expect(calls.size).to.equal(2);
    calls.clear();
    expect(calls.isIdle).to.equal(true);
  });
});

describe('the outbox', () => {
  function outboxWith(...calls: Call[]): Outbox {
    const outbox = new Outbox();
    for (const call of calls) outbox.push(call);
    return outbox;
  }

  it('one pending write makes it wait for a verified node, but a settled one does not', () => {
    for (const [write, expected] of [
      [callOf('set'), false],
      [settled('set'), true],
    ] as const)
      expect(outboxWith(callOf('get'), write)).to.include({
        isRepeatable: expected,
        isClusterIndependent: expected,
        isDiscardable: expected,
      });
  });

  it('it sends pending calls until the capacity is used up, with negative ids for internal ones', () => {
    const texts: string[] = [];
    const link = {
      inFlight: new InFlightCalls(),
      writeCapacity: 0,
      write: (text: string) => texts.push(text),
    };
    const own = () => callOf('get', {}, { isInternal: true });
    const outbox = outboxWith(settled('set'), callOf('get'), own(), own(), callOf('get'));
    for (link.writeCapacity of [0, '{"id":1,"op":"get","timeout":100}\n'.length, 1_000])
      outbox.sendTo(link as unknown as Link, 1_000);
    expect(
      texts.map(text =>
        text
          .trim()
          .split('\n')
          .map(line => JSON.parse(line).id),
      ),
    ).to.deep.equal([[1], [-1, -2, 2]]);
  });

  it('a call is overdue at its deadline and resumed at the end of its backoff, unless it is settled', () => {
    const outbox = outboxWith(callOf('get'), settled('get'));
    expect([1_099, 1_100].map(now => outbox.overdueCalls(now).length)).to.deep.equal([0, 1]);
    outbox.dropSettled();
    expect([outbox.isIdle, outbox.takeQueue().length]).to.deep.equal([false, 1]);
    outbox.pause(Object.assign(callOf('get'), { notBefore: 50 }));
    outbox.pause(Object.assign(settled('get'), { notBefore: 99 }));
    expect([49, 50].map(now => [outbox.takeResumed(now).length, outbox.isIdle])).to.deep.equal([
      [0, false],
      [1, true],
    ]);
    outbox.pause(callOf('get'));
    expect([outbox.takeAll().length, outbox.isIdle]).to.deep.equal([1, true]);
  });
});
