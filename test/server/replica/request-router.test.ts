import { expect } from 'chai';
import type { Responder } from '../../../server/ports/requests.ts';
import { RequestRouter } from '../../../server/replica/request-router.ts';
import { failure } from '../../../src/wire/errors.ts';
import type { Request } from '../../../src/wire/ops.ts';
import { failed } from '../../../src/wire/reply.ts';
import type { ResponderFields } from '../../shared/responders.ts';
import { simulated } from '../../shared/simulated.ts';
import { ANN, Call, FakeNode, ROOT } from './fake-node.ts';

/** Records the handlers that requests reach. Read barriers pass when the test says so. */
class RoutingNode extends FakeNode {
  readonly router: RequestRouter;
  readonly handled: string[] = [];
  readonly responders: Responder[] = [];
  readonly barriers: { responder: Responder; run: () => void }[] = [];
  readonly waits: number[][] = [];

  constructor() {
    super();
    const record = (name: string) => (first: unknown, second?: Responder) => {
      this.handled.push(name);
      this.responders.push(second ?? (first as Responder));
    };
    this.router = new RequestRouter(this.context, {
      writes: { submit: record('write') },
      reads: {
        read: record('read'),
        confirm: (responder: Responder, run: () => void) => this.barriers.push({ responder, run }),
        whenLoaded: (_: Responder, run: () => void) => run(),
        waitForRevision: (rev: number, until: number) => this.waits.push([rev, until]),
      },
      watches: { watch: record('watch') },
      transfers: { startTransfer: record('transfer') },
      membership: { change: record('membership') },
      compaction: { requestSnapshot: record('snapshot') },
      forwarding: { forward: record('forward') },
      level: {
        holdEverywhere: record('hold'),
        release: record('release'),
        checkReleaseSupport: (id: string) => (id === 'n3' ? failure('CHANGE_IN_PROGRESS', '') : undefined),
      },
    } as never);
  }

  /** Describes what happens to a request: its barrier, its handlers and its reply. */
  trace(request: object, fields: ResponderFields = {}, duringBarrier = () => {}): string {
    const call = new Call(fields);
    this.router.route(request as Request, call);
    for (const { run } of this.barriers.splice(0)) {
      this.handled.push('barrier');
      duringBarrier();
      run();
    }
    return [...this.handled.splice(0), ...(call.outcomes.length > 0 ? [call.result] : [])].join(' ');
  }
}

const GET = { op: 'get', key: '/a' } as const;
const TRANSFER = { op: 'transfer-leader' };
const REMOVE = { op: 'remove-node', node: 'n3' };
const RELEASE = { op: 'hold-level', on: false };
const HOLD = { op: 'hold-level', on: true };

describe('the routing of requests', () => {
  let node: RoutingNode;
  const traces = (requests: object[], fields = {}) => requests.map(request => node.trace(request, fields));

  beforeEach(() => {
    node = new RoutingNode();
  });

  it('each request reaches exactly one handler', () => {
    expect(traces([{ op: 'set' }, GET, { op: 'watch' }, { op: 'snapshot' }])).to.deep.equal([
      'write',
      'read',
      'watch',
      'snapshot',
    ]);
    expect(traces([TRANSFER, REMOVE, RELEASE, HOLD])).to.deep.equal([
      'transfer',
      'membership',
      'release',
      'barrier hold',
    ]);
    for (const op of ['status', 'init']) expect(() => node.trace({ op })).to.throw(`cannot handle ${op}`);
    node.hasHeartbeats = false;
    expect(node.trace(GET)).to.equal('ok');
  });

  it('a follower forwards what only the leader can do, if it may and can', () => {
    node.follow('n2');
    expect(traces([TRANSFER, RELEASE, { ...REMOVE, forward: false }])).to.deep.equal([
      'forward',
      'forward',
      'NOT_LEADER',
    ]);
    node.follow(null);
    expect(node.trace(TRANSFER)).to.equal('NO_LEADER');
  });

  it('a new leader checks permissions after a barrier until its no-op is applied', () => {
    const tracesAt = (commitIndex: number, lastApplied: number) => {
      Object.assign(node.state, { commitIndex, lastApplied });
      return traces([TRANSFER, REMOVE]).join();
    };
    expect(tracesAt(4, 4)).to.equal('barrier transfer,membership');
    expect(tracesAt(5, 4)).to.equal('barrier transfer,barrier membership');
    expect(tracesAt(5, 5)).to.equal('transfer,membership');
  });

  it('cluster operations need permission', () => {
    node.turnAccessControlOn();
    expect(traces([REMOVE, HOLD, { op: 'backup' }], { login: ANN })).to.deep.equal(
      Array(3).fill('barrier DENIED'),
    );
    expect(node.trace({ op: 'snapshot' }, { login: ANN })).to.equal('DENIED');
    expect(node.trace(REMOVE, { login: ROOT })).to.equal('barrier membership');
    expect(node.trace(REMOVE, { login: ROOT }, () => node.follow('n2'))).to.equal('barrier forward');
  });

  it('a denial is checked again after catching up with the leader', () => {
    node.turnAccessControlOn();
    const allowed: number[] = [];
    const calls = [ANN, ROOT].map(login => {
      const call = new Call({ login });
      node.router.authorize(GET, call, () => allowed.push(login));
      return call;
    });
    expect([allowed, calls[0]?.result]).to.deep.equal([[ROOT], 'pending']);
    node.apply({ op: 'set-user', user: 'ann', all: true, by: ROOT });
    node.barriers[0]?.run();
    expect(allowed).to.deep.equal([ROOT, ANN]);
  });

  it('a request that is served locally waits for the last revision that its client saw', () => {
    const isBehind = (request: object, rev?: number) =>
      node.router.isBehind(
        request as Request,
        new Call({ pipeline: rev === undefined ? undefined : { rev } }),
      );
    const stale = { ...GET, read: 'stale' };
    expect([isBehind(stale), isBehind(stale, 0), isBehind(stale, 1), isBehind(GET, 1)]).to.deep.equal([
      false,
      false,
      true,
      false,
    ]);
    node.hasHeartbeats = false;
    expect([isBehind(GET, 1), isBehind({ op: 'set' }, 1)]).to.deep.equal([true, false]);
    node.clock.time = 100;
    for (const request of [GET, { op: 'snapshot' } as const])
      node.router.waitForClientRevision(request, new Call({ pipeline: { rev: 7 } }), () => {});
    expect(node.waits).to.deep.equal([
      [7, 2_100],
      [7, 5_000],
    ]);
  });

  describe('the reply to a new schema', () => {
    const OK = { ok: true, rev: 1 } as const;

    function setPolicy(fields = {}, responder = {}): Call {
      const call = new Call(responder);
      node.router.route({ op: 'set-policy', prefix: '/p/', schema: '{}', ...fields }, call);
      return call;
    }

    it('it has the first page of existing violations', () => {
      const call = setPolicy();
      node.responders[0]?.reply(OK);
      node.responders[1]?.reply({ ok: true, rev: 2, violations: ['v'], next: '/p/z' });
      expect([call.outcomes, node.clock.timers.size]).to.deep.equal([
        [{ ...OK, violations: ['v'], next: '/p/z' }],
        0,
      ]);
    });

    it('it has an empty page if the search takes half of the remaining time', () => {
      const call = setPolicy();
      node.clock.time = 1_000;
      node.responders[0]?.reply(OK);
      node.clock.advance(1_999);
      expect(call.result).to.equal('pending');
      node.clock.advance(1);
      node.responders[1]?.reply(OK);
      expect(call.outcomes).to.deep.equal([{ ...OK, violations: [], next: '' }]);
    });

    it('no search follows a failure, a forwarded write or a policy without a schema', () => {
      const calls = [setPolicy(), setPolicy({}, { peer: { term: 2 } }), setPolicy({ schema: undefined })];
      for (const [index, responder] of node.responders.splice(0).entries())
        responder.reply(index === 0 ? failed(failure('BUSY', '')) : OK);
      expect(calls.map(({ result }) => result)).to.deep.equal(['BUSY', 'ok', 'ok']);
    });
  });
});

describe(
  'catching up with the leader',
  simulated(() => {
    it('catching up ends with the read barrier, with its failure, or after the leader timeout', async () => {
      const node = new RoutingNode();
      node.clock.time = 100;
      const results = [1, 2, 3].map(() => node.router.catchUpWithLeader());
      expect(node.barriers[0]?.responder.deadline).to.equal(2_100);
      node.barriers[0]?.run();
      node.barriers[1]?.responder.reply(failed(failure('NO_LEADER', '')));
      expect(node.clock.timers.size).to.equal(1);
      node.clock.advance(2_000);
      expect((await Promise.all(results)).map(result => result?.code)).to.deep.equal([
        undefined,
        'NO_LEADER',
        'BUSY',
      ]);
    });
  }),
);
