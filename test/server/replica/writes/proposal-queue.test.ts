import { expect } from 'chai';
import { UNKNOWN_PIPELINE } from '../../../../server/ports/requests.ts';
import { ordinaryLane, urgentLane } from '../../../../server/replica/writes/lanes.ts';
import type { PendingWrite } from '../../../../server/replica/writes/pending-write.ts';
import { ProposalQueue } from '../../../../server/replica/writes/proposal-queue.ts';
import type { WriteRequest } from '../../../../src/wire/ops.ts';
import { type ResponderFields, responderOf } from '../../../shared/responders.ts';
import { withThresholds } from '../../../shared/thresholds.ts';

const TARGET_MS = 500;
const SIZE = 200_000;
const SET = { op: 'set', key: '/a', value: '' };

describe('the writes that wait to be logged', () => {
  withThresholds({ minProposalWindowBytes: 256 * 1_024 });

  let queue: ProposalQueue;

  beforeEach(() => {
    queue = new ProposalQueue(TARGET_MS, 20 * SIZE);
  });

  function add(request: object, responder: ResponderFields = {}): void {
    const lane = (request as WriteRequest).op === 'renew' ? urgentLane([]) : ordinaryLane([]);
    const pending = { request: request as WriteRequest, until: 0, lane };
    queue.add(
      { ...pending, responder: responderOf({ deadline: 60_000, reply: () => {}, ...responder }) },
      SIZE,
    );
  }

  function drain(): WriteRequest[] {
    const logged: WriteRequest[] = [];
    queue.drain(({ request }) => {
      queue.onLogged(SIZE);
      logged.push(request);
      return 'done';
    });
    return logged;
  }

  /** How many writes are logged in each round, if a commit takes this long. */
  function windowsAt(latencyMs: number, rounds: number): number[] {
    return Array.from({ length: rounds }, () => {
      for (let count = 0; count < 30; count += 1) add(SET);
      const { length } = drain();
      const loggedAt = queue.sweptAt;
      queue.sweep(loggedAt + latencyMs);
      for (let count = 0; count < length; count += 1) queue.onSettled(SIZE, loggedAt);
      return length;
    });
  }

  it('the window doubles up to its limit while commits are fast, and shrinks once they are slow', () => {
    expect(windowsAt(0, 5)).to.deep.equal([2, 4, 8, 16, 20]);
    expect(windowsAt(TARGET_MS, 7)).to.deep.equal([20, 20, 9, 4, 3, 2, 2]);
  });

  it('a renewal overtakes a full window, unless it must follow a write that waits', () => {
    const [pipeline, idlePipeline] = [{ rev: 0 }, { rev: 0 }];
    for (let count = 0; count < 3; count += 1) add(SET, { pipeline });
    const responders = [{}, { pipeline: idlePipeline }, { pipeline }, { peer: { isOrdered: true } }];
    for (const [lease, responder] of responders.entries()) add({ op: 'renew', lease, seq: 1 }, responder);
    expect(drain().slice(2)).to.deep.equal([
      { op: 'renew', lease: 0, seq: 1 },
      { op: 'renew', lease: 1, seq: 1 },
      { op: 'renew', lease: 2 },
      { op: 'renew', lease: 3 },
    ]);
    queue.sweep(100);
    expect(drain(), 'a copy goes ahead only once').to.deep.equal([]);
    expect(queue.takeAll().map(({ request }) => request.op)).to.deep.equal(['set', 'renew', 'renew']);
  });

  it('a deferred write holds back only its pipeline and its session, whose renewal goes ahead once', () => {
    const pipeline = { rev: 0 };
    const orders: [fields: object, ResponderFields][] = [
      [{}, { pipeline }],
      [{}, { peer: { pipeline: 7 } }],
      [{ session: 1 }, {}],
      [{}, { peer: { pipeline: 0 } }],
    ];
    for (const key of ['slow', 'next'])
      for (const [fields, responder] of orders) add({ ...SET, ...fields, key }, responder);
    add({ ...SET, key: 'other' }, { pipeline: { rev: 0 } });
    add({ op: 'renew', lease: 1 }, { pipeline });
    const passed: unknown[] = [];
    const propose = ({ request, responder }: PendingWrite) => {
      if (request.op === 'set' && request.key === 'slow') return 'defer';
      passed.push(
        request.op === 'set'
          ? `${request.key} ${responder.origin.is === 'peer' ? responder.origin.pipeline : undefined}`
          : request.op,
      );
      return 'done';
    };
    queue.drain(propose);
    queue.drain(propose);
    expect(passed).to.deep.equal(['next 0', 'other undefined', 'renew']);
    expect(
      queue
        .takeAll()
        .map(({ request }) => ('key' in request ? request.key : request.op))
        .join(),
    ).to.equal('slow,slow,slow,slow,next,next,next,renew');
  });

  it('a pipeline keeps its order if the follower names it for only some of its writes', () => {
    for (const [first, second] of [
      [UNKNOWN_PIPELINE, 7],
      [7, UNKNOWN_PIPELINE],
    ] as const) {
      add({ ...SET, key: 'slow' }, { peer: { pipeline: first } });
      add({ ...SET, key: 'next' }, { peer: { pipeline: second } });
      add(SET, { peer: { pipeline: 0 } });
      add(SET, { pipeline: { rev: 0 } });
      queue.drain(({ request }) => ('key' in request && request.key === 'slow' ? 'defer' : 'done'));
      expect(queue.takeAll().map(({ request }) => 'key' in request && request.key)).to.deep.equal([
        'slow',
        'next',
      ]);
    }
  });

  it('a renewal that has to wait stays queued, and a copy without its session goes ahead', () => {
    add({ op: 'renew', lease: 1, session: 1, seq: 1 });
    const passed: WriteRequest[] = [];
    queue.drain(({ request }) => {
      if (request.session !== undefined) return 'wait';
      passed.push(request);
      return 'done';
    });
    expect(passed).to.deep.equal([{ op: 'renew', lease: 1 }]);
    expect(drain()).to.deep.equal([{ op: 'renew', lease: 1, session: 1, seq: 1 }]);
  });

  it('a write whose client has timed out is dropped, and no longer counts', () => {
    add(SET, { deadline: 100 });
    add(SET, { deadline: 101 });
    queue.sweep(100);
    expect([queue.bytes, drain().length]).to.deep.equal([SIZE, 1]);
  });
});
