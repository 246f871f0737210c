import { expect } from 'chai';
import type { RequestForwarder, WriteTerms } from '../../../../server/peers/forwarding.ts';
import type { Responder } from '../../../../server/ports/requests.ts';
import { ClusterFeatureLevel } from '../../../../server/replica/cluster/cluster-level.ts';
import { ClusterTime } from '../../../../server/replica/leases/cluster-time.ts';
import { Renewals } from '../../../../server/replica/leases/renewals.ts';
import { Reads } from '../../../../server/replica/reads/reads.ts';
import { Applier } from '../../../../server/replica/writes/applier.ts';
import { Lookahead } from '../../../../server/replica/writes/lookahead.ts';
import { Writes } from '../../../../server/replica/writes/writes.ts';
import { type Command, OutdatedVersionError } from '../../../../server/state/command-levels.ts';
import { apply } from '../../../../server/state/commands.ts';
import { Store } from '../../../../server/state/store.ts';
import type { Entry } from '../../../../src/raft/log.ts';
import { type ErrorCode, failure } from '../../../../src/wire/errors.ts';
import { MIN_SERVING_LEVEL } from '../../../../src/wire/feature-levels.ts';
import type { WriteRequest } from '../../../../src/wire/ops.ts';
import { failed } from '../../../../src/wire/reply.ts';
import { IS_MUTATION_RUN, long, slow } from '../../../shared/long.ts';
import type { ResponderFields } from '../../../shared/responders.ts';
import { fakeRoom, resetRoom } from '../../../shared/room.ts';
import { Call, FakeNode, type Fields, ROOT } from '../fake-node.ts';

const MAX_UNCOMMITTED_BYTES = 10_000;
const OK = { ok: true, rev: 1 } as const;
const LARGE_RESULT = { op: 'remove', key: '/a', to: '/b', prev: true };
const RENEWAL = { op: 'renew', lease: 1 };
const REMOVE_POLICY = { op: 'remove-policy', prefix: '/p/' };
const error = (code: ErrorCode, details = {}) => failed(failure(code, '', details));
const set = (key: string, fields = {}) => ({ op: 'set', key, value: '', ...fields });

class WritingNode extends FakeNode {
  readonly writes: Writes;
  readonly applier: Applier;
  readonly forwarded: ({ request: Fields; responder: Responder; to: Fields } & WriteTerms)[] = [];
  readonly tickets: string[] = [];

  constructor(level?: number) {
    super(level, { log: MAX_UNCOMMITTED_BYTES });
    const forwarding = {
      forward: (request: Fields, responder: Responder, to: Fields, terms: WriteTerms) =>
        this.forwarded.push({ request, responder, to, ...terms }),
      onApplied: (_: string, ticket: string) => this.tickets.push(ticket),
      bypassSilentLeaders: () => [],
    } as unknown as RequestForwarder;
    const { context } = this;
    const time = new ClusterTime(context);
    const renewals = new Renewals(context, time, new Reads(context, 0));
    const writes = new Writes(context, {
      forwarding,
      time,
      featureLevel: new ClusterFeatureLevel(context),
      renewals,
    });
    const watches = { dispatchBeforeApply: () => true };
    this.writes = writes;
    this.applier = new Applier(context, { time, renewals, watches, writes, forwarding }, () => {});
  }

  /** Applies an entry for one time slice, and returns whether that sufficed. */
  applyEntry(entry: Entry): boolean {
    if (!this.applier.hasEntries) this.applier.add([entry]);
    this.applier.runSlice();
    return !this.applier.hasEntries;
  }

  submit(request: object, responder: ResponderFields = {}): Call {
    const call = new Call(responder);
    this.writes.submit(request as WriteRequest, call);
    return call;
  }

  propose(request: object, responder: ResponderFields = {}): Call {
    const call = this.submit(request, responder);
    this.writes.propose();
    return call;
  }

  applyProposed(): void {
    for (const entry of this.proposed.splice(0)) expect(this.applyEntry(entry)).to.equal(true);
  }

  sweepAt(time: number): void {
    this.clock.time = time;
    this.writes.sweep();
  }

  get commands(): Fields[] {
    return this.proposed.map(({ command }) => command as Fields);
  }

  /** The key and the target of each forwarded write. */
  get sent(): string[] {
    return this.forwarded.map(({ request, to }) => `${request.key} ${to.id}`);
  }
}

describe('writes at the leader', () => {
  let node: WritingNode;

  beforeEach(() => {
    node = new WritingNode();
  });

  it('the writes of one cycle are appended together, with one timestamp, and answered when they are applied', () => {
    const calls = [node.submit(set('/a', { id: 1, timeout: 9, forward: false })), node.submit(set('/b'))];
    expect(node.takeCycle()).to.equal(true);
    node.writes.propose();
    node.writes.propose();
    expect(node.commands).to.deep.equal([set('/a', { at: 0, epoch: 1_000_000 }), set('/b')]);
    node.sweepAt(4_000);
    node.applyProposed();
    node.writes.shutDown();
    expect(calls.map(({ result, fields }) => `${result} ${fields.rev}`)).to.deep.equal(['ok 1', 'ok 2']);
  });

  it('a write waits until the cluster has the lowest feature level at which it serves', () => {
    node = new WritingNode(MIN_SERVING_LEVEL - 1);
    const call = node.propose(set('/a'));
    expect({ result: call.result, logged: node.commands.length }).to.deep.equal({
      result: 'pending',
      logged: 0,
    });
    node.store.raiseFeatureLevel(MIN_SERVING_LEVEL);
    node.writes.propose();
    expect(node.commands).to.have.length(1);
  });

  it('a command carries the time, the login, the certificate name and the ticket only where they are needed', () => {
    node.propose(set('/first'));
    node.propose(set('/a'), { login: 0, certificateName: 'web', peer: { term: 2, ticket: 'n2 1' } });
    node.turnAccessControlOn();
    node.propose(set('/b', { ttl: 1 }), { login: ROOT });
    node.propose(LARGE_RESULT, { peer: { term: 2, ticket: 'n2 2' } });
    node.propose(LARGE_RESULT, { maxReplyBytes: 9 });
    node.propose(LARGE_RESULT);
    node.propose({ ...LARGE_RESULT, session: 1, seq: 1 }, { maxReplyBytes: 9 });
    expect(node.commands.slice(1)).to.deep.equal([
      set('/a', { who: 'web' }),
      set('/b', { ttl: 1, by: ROOT, at: 0 }),
      { ...LARGE_RESULT, ticket: 'n2 2' },
      { ...LARGE_RESULT, ticket: '' },
      LARGE_RESULT,
      { ...LARGE_RESULT, session: 1, seq: 1, at: 0 },
    ]);
    node.applyProposed();
    expect(node.tickets).to.deep.equal(['n2 2']);
  });

  it('a plaintext password never reaches the log', () => {
    expect(node.propose({ op: 'set-user', user: 'ann', password: 'p' }).result).to.equal('BAD_REQUEST');
    node.propose({ op: 'set-user', user: 'bob' });
    expect(node.commands.map(({ user }) => user)).to.deep.equal(['bob']);
  });

  it('a leader without disk space, memory or a quorum rejects writes definitely', () => {
    node.storage.isFull = true;
    expect(node.submit(set('/a')).fields).to.include({ code: 'NO_SPACE', definite: true });
    node.storage.isFull = false;
    node.state.isFull = true;
    expect(node.propose(set('/a')).result).to.equal('NO_SPACE');
    expect(node.propose({ op: 'remove', key: '/a' }).result).to.equal('pending');
    node.state.hasQuorum = false;
    expect(node.submit({ op: 'remove', key: '/a' }).result).to.equal('NO_QUORUM');
  });

  it('a write that would exceed the limit of uncommitted bytes is rejected until entries are applied', () => {
    const write = (bytes: number) => set('/a', { value: 'x'.repeat(bytes) });
    expect(node.propose(write(6_000)).result).to.equal('pending');
    const free = MAX_UNCOMMITTED_BYTES - (node.proposed[0]?.size ?? 0);
    expect(node.submit(write(free)).result).to.equal('BUSY');
    expect(node.submit(write(free - 200)).result).to.equal('pending');
    expect(node.submit(write(200)).result, 'queued writes count too').to.equal('BUSY');
    expect(node.propose(RENEWAL).result, 'renewals have extra room').to.equal('pending');
    node.applyProposed();
    expect(node.propose(write(20_000)).result, 'one write always fits').to.equal('pending');
  });

  long.it(
    'the size limit applies to the final entry, and a rejected write leaves the timestamp to the next',
    () => {
      const call = node.submit(set('/a'), { certificateName: 'x'.repeat(11_000_000) });
      node.propose(set('/b'));
      expect(call.fields).to.include({ code: 'TOO_LARGE', definite: true });
      expect(node.commands).to.deep.equal([set('/b', { at: 0, epoch: 1_000_000 })]);
    },
  );

  it('writes after a policy change wait until it is applied, and keep their order', () => {
    const invalid = node.submit({ op: 'set-policy', prefix: '/p/', schema: '{"type":7}' });
    node.submit(set('/a'));
    node.submit({ op: 'set-policy', prefix: '/p/', schema: '{"additionalProperties":false}' });
    const violating = node.submit(set('/p/a'));
    node.propose(set('/b'));
    expect([invalid.result, node.proposed.length]).to.deep.equal(['BAD_REQUEST', 2]);
    node.takeCycle();
    node.applyProposed();
    expect(node.takeCycle()).to.equal(true);
    node.writes.propose();
    expect(node.commands.map(({ key, violations }) => [key, violations?.length])).to.deep.equal([
      ['/p/a', 1],
      ['/b', undefined],
    ]);
    node.applyProposed();
    expect(violating.outcomes[0]?.ok).to.equal(false);
  });

  it('a renewal does not wait for a policy change', () => {
    node.submit(REMOVE_POLICY);
    node.submit(set('/a'));
    node.propose(RENEWAL);
    expect(node.commands.map(({ op }) => op)).to.deep.equal(['remove-policy', 'renew']);
  });

  it('a new leader proposes nothing before its no-op is applied, and drops the writes that time out meanwhile', () => {
    node.state.termStartIndex = 11;
    node.propose(set('/a'), { deadline: 100 });
    node.propose(set('/b'), { deadline: 101 });
    node.sweepAt(100);
    node.state.lastApplied = 11;
    node.writes.propose();
    expect(node.commands.map(({ key }) => key)).to.deep.equal(['/b']);
  });

  it('a write that was forwarded for another term, or for none, is rejected', () => {
    const resultFor = (term: number) => node.submit(set('/a', { forward: false }), { peer: { term } }).result;
    expect([0, 1, 2].map(resultFor)).to.deep.equal(['NOT_LEADER', 'NOT_LEADER', 'pending']);
  });

  it('writes wait for the end of a leadership transfer, and then go to the new leader in order', () => {
    node.submit(set('/a'));
    node.state.transfer = {};
    node.propose(set('/b'));
    node.sweepAt(100);
    node.follow(null);
    node.writes.onLeaderChange();
    node.follow('n2');
    node.submit(set('/c'));
    expect(node.submit(set('/d', { forward: false })).result).to.equal('NOT_LEADER');
    expect([node.proposed, node.sent]).to.deep.equal([[], []]);
    node.writes.onLeaderChange();
    expect(node.sent).to.deep.equal(['/a n2', '/b n2', '/c n2']);
  });

  it('a write stops waiting for a leadership transfer after the leader timeout', () => {
    node.state.transfer = {};
    const call = node.submit(set('/a'));
    node.sweepAt(2_000);
    expect(call.result).to.equal('pending');
    node.sweepAt(2_001);
    expect(call.result).to.equal('NO_LEADER');
  });

  it('a forwarded write does not overtake those that waited for a failed transfer', () => {
    node.state.transfer = {};
    node.submit(set('/a', { forward: false }));
    node.state.transfer = undefined;
    node.submit(set('/b', { forward: false }));
    node.sweepAt(0);
    node.writes.propose();
    expect(node.commands.map(({ key }) => key)).to.deep.equal(['/a', '/b']);
  });

  it('a write that is accepted just before the leader steps down is forwarded in the next cycle', () => {
    node.submit(set('/a'));
    node.follow('n2');
    node.writes.propose();
    expect(node.sent).to.deep.equal(['/a n2']);
  });

  it('a write whose entry another leader has replaced fails definitely', () => {
    const calls = [node.propose(set('/a')), node.propose(set('/b'))];
    node.applyEntry({ index: 11, term: 3, command: null, size: 1 });
    node.applyEntry({ index: 12, term: 3, command: set('/c'), size: 1 });
    for (const { fields } of calls) expect(fields).to.include({ code: 'NOT_LEADER', definite: true });
  });

  for (const [what, cause, code, time, message] of [
    ['steps down', () => node.follow('n2'), 'LEADER_LOST', 2_001, /lost leadership.*applied: check/],
    [
      'has a full disk',
      () => Object.assign(node.storage, { isFull: true }),
      'NO_SPACE',
      2_001,
      /free some space/,
    ],
    ['loses its quorum', () => Object.assign(node.state, { hasQuorum: false }), 'NO_QUORUM', 0, /majority/],
  ] as const)
    it(`the outcome of a logged write is unknown ${time} ms after its leader ${what}`, () => {
      const call = node.propose(set('/a'));
      cause();
      if (time > 0) node.sweepAt(time - 1);
      expect(call.result).to.equal('pending');
      node.sweepAt(time);
      node.sweepAt(time);
      expect([call.result, call.fields.definite]).to.deep.equal([code, false]);
      expect(call.fields.message).to.match(message);
    });

  it('the outcome of a logged write is unknown once a snapshot covers its index, or its index is reused', () => {
    const calls = [node.propose(set('/a')), node.propose(set('/b'))];
    node.writes.onSnapshotRestored(11);
    expect(calls.map(({ result }) => result)).to.deep.equal(['LEADER_LOST', 'pending']);
    node.state.log.last.index = 11;
    node.lead();
    node.propose(set('/c'));
    expect(calls[1]?.fields).to.include({ code: 'LEADER_LOST', definite: false });
  });

  it('a re-elected leader gives up the writes that were truncated from its log', () => {
    const calls = [node.propose(set('/a')), node.propose(set('/b'))];
    node.follow('n2');
    node.state.log.last = { index: 11, term: 2 };
    node.lead();
    node.writes.onLeaderChange();
    expect(calls.map(({ result }) => result)).to.deep.equal(['pending', 'LEADER_LOST']);
  });

  long.unless(IS_MUTATION_RUN)('a long command is applied in time slices, and a snapshot replaces it', () => {
    for (let n = 0; n < 2_048; n += 1) node.store.put(`/${n}`, '');
    node.store.commit();
    node.clock.cost = 2;
    const removal = { index: 11, term: 2, command: { op: 'remove', prefix: '/' }, size: 1 };
    expect([node.applyEntry(removal), node.store.size]).to.deep.equal([false, 2_048]);
    node.applier.discard();
    expect([node.applyEntry({ ...removal, command: set('/a') }), node.store.size]).to.deep.equal([
      true,
      2_049,
    ]);
    const call = node.propose(removal.command);
    while (!node.applyEntry(removal)) expect(call.result).to.equal('pending');
    expect([call.result, node.store.size]).to.deep.equal(['ok', 0]);
  });

  function startSnapshot(): void {
    node.memory.readers.add(() => {
      node.memory.snapshot = 'urgent';
    });
  }

  afterEach(resetRoom);

  it('the removal of a role waits for a snapshot if the heap has no room for new lists of its users', () => {
    for (const role of ['unused', 'used']) apply(node.store, { op: 'set-role', role } as Command);
    apply(node.store, { op: 'set-user', user: 'ann', roles: ['used'] } as Command);
    fakeRoom(bytes => bytes === 0);
    startSnapshot();
    const isApplied = (role: string) =>
      node.applyEntry({ index: 11, term: 2, command: { op: 'remove-role', role }, size: 1 });
    expect({ unused: isApplied('unused'), used: isApplied('used') }).to.eql({ unused: true, used: false });
  });

  describe('a removal that does not fit beside the store', () => {
    const KEYS = 12_000;
    const REMOVAL = { op: 'remove', prefix: '/' };
    const entryOf = (command: object) => ({ index: 11, term: 2, command, size: 1 });

    beforeEach(() => {
      apply(node.store, { op: 'grant', ttl: 1, at: 0 });
      for (let n = 0; n < KEYS; n += 1) node.store.put(`/${n}`, '', 1, n % 3);
      node.store.commit();
      node.clock.cost = 2;
      node.heap.fill(0.95);
    });

    for (const command of [REMOVAL, { op: 'revoke', lease: 1 }, { op: 'time', at: 2_000, most: 1 }])
      slow.it(`is applied in place by ${command.op}, with the result of a copy`, () => {
        const copy = new Store(node.store);
        apply(copy, command as Command);
        expect(node.applyEntry(entryOf(command))).to.equal(true);
        expect(node.store).to.include({ size: 0, hash: copy.hash });
      });

    slow.it('is rolled back with the hashes and owners of its keys', () => {
      const { hash } = node.store;
      const entries = [...node.store.ownedEntries()];
      const failing = { op: 'remove', key: '/0', if: [{ key: '/0', value: 'other' }] };
      const txn = Object.fromEntries([
        ['op', 'txn'],
        ['then', [REMOVAL, failing]],
      ]);
      expect(node.applyEntry(entryOf(txn))).to.equal(true);
      expect(node.store.hash).to.equal(hash);
      expect(JSON.stringify([...node.store.ownedEntries()]) === JSON.stringify(entries)).to.equal(true);
    });

    describe('on a heap that runs out meanwhile', () => {
      beforeEach(() => {
        for (let n = KEYS; n < 3 * KEYS; n += 1) node.store.put(`/${n}`, '');
        node.store.commit();
        Object.assign(node.heap, { capacityBytes: 100_000_000, exceeds: () => true });
      });
      const keepVersions = () => apply(node.store, { op: 'set-policy', prefix: '/', keepVersions: 2 });

      slow.it('stops the node with advice if it adds versions', () => {
        keepVersions();
        expect(() => node.applyEntry(entryOf(REMOVAL))).to.throw(/start it with NODE_OPTIONS=/);
      });

      slow.it('goes on if it frees keys', () => {
        expect(node.applyEntry(entryOf(REMOVAL))).to.equal(true);
      });

      slow.it('goes on if its versions fit in the margin of the heap', () => {
        keepVersions();
        expect(node.applyEntry(entryOf({ op: 'remove', prefix: '/1' }))).to.equal(true);
      });
    });

    slow.it('makes a snapshot urgent, and waits for it', () => {
      startSnapshot();
      expect(node.applyEntry(entryOf(REMOVAL))).to.equal(false);
      node.memory.snapshot = 'none';
      expect(node.applyEntry(entryOf(REMOVAL))).to.equal(true);
    });

    slow.it('is applied in place if a backlog in the log takes the room', () => {
      node.heap.fill(0.8);
      node.ledger.accounts.log.set(0.2 * node.heap.capacityBytes);
      expect(node.applyEntry(entryOf(REMOVAL))).to.equal(true);
    });

    slow.it('does not count the keys of a lease that only a later entry expires', () => {
      apply(node.store, { op: 'grant', ttl: 0.5, at: 0 });
      for (let n = 0; n < 2_048; n += 1) node.store.put(`/early/${n}`, '', 2);
      node.store.commit();
      expect(node.applyEntry(entryOf({ op: 'time', at: 2_000, most: 512 }))).to.equal(false);
    });

    slow.it('is applied in time slices once there is room', () => {
      node.heap.fill(0.5);
      expect(node.applyEntry(entryOf(REMOVAL))).to.equal(false);
    });
  });

  it('cluster time continues from the last timestamp of an earlier leader', () => {
    node.applyEntry({ index: 10, term: 1, command: set('/a', { at: 700 }), size: 1 });
    node.applyEntry({ index: 10, term: 1, command: set('/a'), size: 1 });
    node.clock.time = 50;
    node.propose({ op: 'grant', ttl: 1 });
    expect(node.commands[0]?.at).to.equal(750);
  });

  it('an entry that this version does not know stops the node', () => {
    expect(() => node.applyEntry({ index: 11, term: 2, command: { op: 'new' }, size: 1 })).to.throw(
      OutdatedVersionError,
    );
  });

  it('a shutdown fails queued writes definitely, and logged ones with an unknown outcome', () => {
    const calls = [node.propose(set('/a')), node.submit(set('/b'))];
    node.writes.shutDown();
    node.state.transfer = {};
    calls.push(node.submit(set('/c')));
    node.writes.shutDown();
    node.writes.shutDown();
    expect(calls.map(({ result }) => result)).to.deep.equal([
      'LEADER_LOST',
      'SHUTTING_DOWN',
      'SHUTTING_DOWN',
    ]);
  });
});

describe('writes at a follower', () => {
  let node: WritingNode;
  const pipeline = { rev: 0 };
  const pipelined = (key: string, deadline = 5_000) => node.submit(set(key), { pipeline, deadline });
  const reply = (position: number, outcome: Parameters<Responder['reply']>[0]) =>
    node.forwarded[position]?.responder.reply(outcome);

  beforeEach(() => {
    node = new WritingNode();
    node.follow('n2');
  });

  const lanes = () => node.forwarded.map(({ request, overtakes }) => `${request.op}${overtakes ? '!' : ''}`);

  it('a renewal overtakes the writes of others, and the rest of its pipeline waits for it', () => {
    node.submit(set('/other'));
    node.submit(RENEWAL, { pipeline });
    node.submit(RENEWAL, { pipeline });
    pipelined('/a');
    reply(1, OK);
    expect(lanes()).to.deep.equal(['set', 'renew!', 'renew!']);
    reply(2, OK);
    expect(lanes().slice(3)).to.deep.equal(['set']);
  });

  it('a renewal keeps its place in a pipeline, and a copy goes ahead', () => {
    pipelined('/a');
    const call = node.submit(RENEWAL, { pipeline, login: 1 });
    expect(lanes()).to.deep.equal(['set', 'renew!', 'renew']);
    expect(node.forwarded[1]?.responder.login).to.equal(1);
    reply(1, OK);
    expect(call.result).to.equal('pending');
  });

  it('a write is forwarded with its term and user, and the reply is relayed', () => {
    const call = node.submit(set('/a'), { login: 1, certificateName: 'web', maxReplyBytes: 9 });
    node.submit(LARGE_RESULT, { maxReplyBytes: 9 });
    expect(node.forwarded[0]).to.deep.include({ to: { id: 'n2', address: 'n2:1' }, term: 2 });
    expect(node.forwarded[0]?.responder).to.include({ login: 1, certificateName: 'web' });
    expect(node.forwarded.map(({ takesLargeResult }) => takesLargeResult)).to.deep.equal([false, true]);
    reply(0, OK);
    expect(call.outcomes).to.deep.equal([OK]);
  });

  it('a write is not forwarded to a leader whose version does not support it', () => {
    node.levels.n2 = 7;
    expect([node.submit(REMOVE_POLICY).result, node.sent]).to.deep.equal(['CHANGE_IN_PROGRESS', []]);
  });

  for (const [code, definite, time, result] of [
    ['NOT_LEADER', true, 2_000, 'pending'],
    ['NO_LEADER', true, 0, 'pending'],
    ['NOT_LEADER', true, 2_001, 'NOT_LEADER'],
    ['NOT_LEADER', false, 0, 'NOT_LEADER'],
    ['BUSY', true, 0, 'BUSY'],
  ] as const)
    it(`${definite ? 'a definite' : 'an indefinite'} ${code} after ${time} ms is ${result === 'pending' ? 'retried' : 'relayed'}`, () => {
      const call = node.submit(set('/a'));
      node.clock.time = time;
      reply(0, error(code, { definite }));
      node.sweepAt(time);
      expect([call.result, node.sent.length]).to.deep.equal([result, result === 'pending' ? 2 : 1]);
    });

  it('a write waits for a leader for the leader timeout, or until 200 ms before its deadline', () => {
    node.follow(null);
    expect(node.submit(set('/a'), { deadline: 199 }).result).to.equal('NO_LEADER');
    const calls = [700, 1_000, 5_000].map(deadline => node.submit(set('/a'), { deadline }));
    const resultsAt = (time: number) => {
      node.sweepAt(time);
      return calls.map(({ result }) => result).join();
    };
    expect([700, 800, 801, 2_000, 2_001].map(resultsAt)).to.deep.equal([
      'pending,pending,pending',
      'pending,pending,pending',
      'pending,NO_LEADER,pending',
      'pending,NO_LEADER,pending',
      'pending,NO_LEADER,NO_LEADER',
    ]);
  });

  it('a removed node does not wait for a leader', () => {
    node.follow(null);
    const waiting = node.submit(set('/a'));
    node.core.membership.isRemoved = true;
    node.sweepAt(0);
    for (const { fields } of [waiting, node.submit(set('/b'))])
      expect(fields).to.include({ code: 'NOT_LEADER', removed: true });
  });

  for (const [leader, term] of [
    ['n3', 2],
    ['n2', 3],
  ] as const)
    it(`a pipelined write for ${leader} in term ${term} waits for the replies from n2 in term 2`, () => {
      pipelined('/a');
      pipelined('/b');
      node.follow(leader, term);
      pipelined('/late', 100);
      pipelined('/c');
      node.submit(set('/other'));
      reply(1, error('NOT_LEADER'));
      expect(node.sent).to.deep.equal(['/a n2', '/b n2', `/other ${leader}`]);
      node.clock.time = 100;
      reply(0, error('NOT_LEADER'));
      pipelined('/d');
      expect(node.sent.slice(3)).to.deep.equal(['/a', '/b', '/c', '/d'].map(key => `${key} ${leader}`));
    });

  it('rejected writes go to the same leader only at the next sweep, ahead of later ones', () => {
    pipelined('/a');
    pipelined('/b');
    reply(0, error('NOT_LEADER'));
    pipelined('/c');
    reply(1, error('NOT_LEADER'));
    expect(node.sent).to.have.length(2);
    node.sweepAt(0);
    expect(node.sent.slice(2)).to.deep.equal(['/a n2', '/b n2', '/c n2']);
  });

  it('a pipeline without outstanding writes follows a new leader at once', () => {
    node.submit(set('/other'), { pipeline: { rev: 0 } });
    pipelined('/a');
    reply(1, OK);
    node.follow('n3', 3);
    pipelined('/b');
    expect(node.sent.at(-1)).to.equal('/b n3');
  });

  it('a shutdown fails the writes that wait behind forwarded ones', () => {
    pipelined('/a');
    node.follow('n3', 3);
    const held = pipelined('/b');
    node.writes.shutDown();
    expect(held.result).to.equal('SHUTTING_DOWN');
  });
});

describe('a batch that has been appended', () => {
  const { startBatch } = Lookahead.prototype;
  afterEach(() => Object.assign(Lookahead.prototype, { startBatch }));

  it('does not stay in memory with the gates', () => {
    const batches: (readonly unknown[])[] = [];
    Lookahead.prototype.startBatch = batch => void batches.push(batch);
    const node = new WritingNode();
    const { index } = node.context.state.log.last;
    node.propose(set('/a'));
    expect([node.context.state.log.last.index, batches]).to.eql([index + 1, [[]]]);
  });
});
