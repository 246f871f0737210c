import { expect } from 'chai';
import type { NodeMessage } from '../../../server/peers/codec.ts';
import { Replica } from '../../../server/replica/replica.ts';
import type { Ready } from '../../../src/raft/messages.ts';
import { THRESHOLDS } from '../../../src/tuning/thresholds.ts';
import type { Request } from '../../../src/wire/ops.ts';
import { Call, FakeNode, type Fields } from './fake-node.ts';

/** A replica whose core returns the `Ready` that the test scripts. */
class ScriptedNode extends FakeNode {
  readonly replica: Replica;
  /** The calls to the core and to the listeners. */
  readonly calls: string[] = [];
  readonly sent: Fields[] = [];
  readonly batches: Fields[] = [];
  readonly readies: Partial<Ready>[] = [];
  cycles = 0;

  constructor(level?: number, stage = 8) {
    super(level);
    this.follow('n2');
    const record = (name: string) => () => void this.calls.push(name);
    const ready = () => {
      this.cycles += 1;
      const empty = {
        entries: [],
        committed: [],
        messages: [],
        messagesAfterSync: [],
        reads: [],
        snapshotChunks: [],
      };
      return { mark: 0, ...empty, ...this.readies.shift() };
    };
    const [step, tick, onLinkUp, onDurable] = ['step', 'tick', 'link', 'durable'].map(record);
    Object.assign(this.core, { ready, step, tick, onLinkUp, onDurable, snapshots: { inFlight: [] } });
    Object.assign(this.core.membership, { markRemoved: record('removed') });
    Object.assign(this.storage, {
      write: (batch: Fields) => this.batches.push(batch),
      read: (from: number) => (from > 10 ? [] : [from, from + 1].map(index => ({ index, size: 7 }))),
      snapshots: {},
    });
    Object.assign(this.transport, { send: (_: string, message: Fields) => this.sent.push(message) });
    this.replica = new Replica({
      ...this.context,
      id: 'n1',
      stage: { number: stage, makeCore: () => this.context.core },
      recovered: {} as never,
      random: () => 0.5,
      history: { revisions: 7, characters: 1_600 },
      onSweep: record('sweep'),
      onClusterChange: record('change'),
    });
    this.clock.run();
  }

  /** Runs one Ready cycle. */
  cycle(ready: object = {}): void {
    this.readies.push(ready);
    this.replica.onLinkUp('n2');
    this.clock.step();
  }

  /** A `Ready` with these commands as its committed entries. */
  commit(...commands: unknown[]): object {
    const { state } = this;
    const committed = commands.map((command, offset) => ({
      index: state.commitIndex + offset + 1,
      term: 2,
      command,
      size: 1,
    }));
    state.commitIndex += commands.length;
    state.applyingIndex = state.commitIndex;
    return { committed };
  }

  request(request: object): Call {
    const call = new Call();
    this.replica.requests.route(request as Request, call);
    return call;
  }

  receive(message: object): void {
    this.replica.onMessage('n2', message as NodeMessage);
  }
}

const SET = { op: 'set', key: '/a', value: '' };
const GET = { op: 'get', key: '/a' };
const envelope = (type: string, fields = {}) => ({ to: 'n2', message: { type, ...fields } });

describe('the Ready cycle of a replica', () => {
  let node: ScriptedNode;

  beforeEach(() => {
    node = new ScriptedNode();
  });

  it('a replica starts with a cycle, and all input of one iteration shares the next', () => {
    expect(node.cycles).to.equal(1);
    node.receive({ type: 'vote' });
    node.receive({ type: 'vote' });
    node.clock.run();
    expect(node.cycles).to.equal(2);
    node.cycle();
    node.clock.advance(50);
    expect([node.cycles, node.calls]).to.deep.equal([4, ['step', 'step', 'link', 'tick']]);
  });

  it('a batch is written if it has a vote, a reset, a commit index or entries', () => {
    for (const ready of [{}, { vote: {} }, { resetTo: {} }, { commit: 1 }, { entries: [{}] }])
      node.cycle(ready);
    expect(node.batches).to.have.length(4);
  });

  it('votes and acknowledgements are sent in order, once their batch is durable', () => {
    const types = () => node.sent.map(({ type }) => type).join();
    node.cycle({ mark: 1, messages: [envelope('now')], messagesAfterSync: [envelope('first')] });
    node.cycle({ mark: 2, messagesAfterSync: [envelope('second')] });
    expect(types()).to.equal('now');
    node.replica.onDurable(1);
    expect([types(), node.calls.at(-1), node.clock.due]).to.deep.equal(['now,first', 'durable', []]);
    node.replica.onDurable(2);
    node.cycle({ mark: 2, messagesAfterSync: [envelope('third')] });
    expect(types()).to.equal('now,first,second,third');
    node.lead();
    node.replica.onDurable(2);
    expect(node.clock.due, 'a leader may now commit').to.have.length(1);
  });

  it('entries that are no longer in memory are sent from disk, one batch in each cycle', () => {
    node.cycle({ messages: [envelope('append', { stored: { from: 3, to: 9 } })] });
    expect(node.sent).to.deep.equal([{ type: 'append', entries: [3, 4].map(index => ({ index, size: 7 })) }]);
    expect(node.state.progress.get('n2')).to.include({ nextIndex: 5, inFlightBytes: 14 });
    expect(node.clock.due).to.have.length(1);
    expect(() => node.cycle({ messages: [envelope('append', { stored: { from: 11 } })] })).to.throw(
      'not on disk',
    );
  });

  it('a node whose memory is exhausted drops entries that add data, but no other messages', () => {
    const append = (...commands: unknown[]) => ({
      type: 'append',
      entries: commands.map(command => ({ command })),
    });
    node.heap.fill(0.9);
    node.receive(append(null, SET));
    expect([node.calls, node.replica.report.isFallingBehind]).to.deep.equal([[], true]);
    for (const message of [append(), append(null, { op: 'purge' }, { op: 'time' }), { type: 'install' }])
      node.receive(message);
    expect(node.calls).to.deep.equal(['step', 'step', 'step']);
  });

  it('entries are applied for one time slice in each cycle, and each only once', () => {
    node.clock.cost = 1;
    node.cycle(node.commit(...Array(6).fill({ ...SET, if: [] })));
    expect(node.state.lastApplied).to.equal(14);
    node.clock.run();
    node.cycle(node.commit(SET));
    expect([node.state.lastApplied, node.store.rev, node.clock.due]).to.deep.equal([17, 7, []]);
    node.state.commitIndex += 1;
    node.cycle();
    expect(node.clock.due, 'more was committed meanwhile').to.have.length(1);
  });

  it('a time slice ends only after several small writes', () => {
    node.clock.cost = 10;
    const { lastApplied } = node.state;
    node.cycle(node.commit(...Array(100).fill(SET)));
    expect(node.state.lastApplied - lastApplied).to.equal(THRESHOLDS.smallWritesPerStep);
  });

  it('a snapshot from the leader replaces the store, the entries still to apply and the cluster time', () => {
    node.lead(2);
    const logged = node.request(SET);
    node.cycle();
    node.follow('n2');
    node.receive({ type: 'heartbeat', term: 2, at: 20 });
    node.clock.cost = 2;
    node.cycle(node.commit(null, null, null));
    node.clock.cost = 0;
    const other = new FakeNode();
    other.apply(SET, { op: 'time', at: 7_000 });
    const position = { index: 20, term: 2 };
    const receiver = { position, size: 0, header: {} };
    let isLoading = true;
    const ignore = () => {};
    Object.assign(node.context.storage.snapshots, {
      ...{ receive: () => receiver, cancelWrite: ignore, promote: ignore, prune: ignore },
      *load() {
        for (node.clock.time += 10; isLoading; node.clock.time += 10) yield;
        return other.store;
      },
      save: (_: unknown, done: (info: object) => void) => done({ ...position, bytes: 1 }),
    });
    Object.assign(node.context.core.snapshots, {
      ...{ needsSnapshot: () => true, acknowledgeChunks: ignore },
      restore: () => void Object.assign(node.state, { lastApplied: 20, commitIndex: 20, applyingIndex: 20 }),
    });
    node.clock.cost = 4;
    node.cycle({ snapshotChunks: [{ lastIndex: 20, lastTerm: 2, offset: 0, chunk: [], hash: 'h' }] });
    node.clock.cost = 0;
    const staleRead = node.request({ ...GET, read: 'stale' });
    const hashes: (string | undefined)[] = [];
    node.replica.requests.whenLoaded(new Call(), () => hashes.push(node.replica.report.status.hash));
    node.calls.length = 0;
    for (const message of [{ type: 'append', entries: [{}] }, { type: 'vote' }]) node.receive(message);
    node.cycle();
    expect([staleRead.result, node.state.lastApplied, node.calls], 'while it loads').to.eql([
      'pending',
      0,
      ['step', 'link'],
    ]);
    isLoading = false;
    node.clock.run();
    expect([staleRead.fields.value, hashes]).to.deep.equal(['', [other.store.hash]]);
    node.cycle({ messages: [envelope('heartbeat-answer')] });
    expect([node.store.hash, node.state.lastApplied]).to.deep.equal([other.store.hash, 20]);
    expect([logged.outcomes.length, node.sent[0]?.hash]).to.deep.equal([1, other.store.hash]);
    node.lead();
    node.request({ op: 'grant', ttl: 1 });
    node.cycle(node.commit(SET));
    expect(node.proposed.at(-1)?.command).to.have.property('at').within(7_000, 7_100);
    expect(node.store.rev).to.equal(2);
  });

  it('recovered entries are applied synchronously', () => {
    node.clock.cost = 1;
    node.readies.push(node.commit(...Array(9).fill(SET)));
    node.replica.applyRecoveredEntries();
    expect(node.store.rev).to.equal(9);
  });

  it('a leader proposes the origin and the feature level as soon as its no-op is applied', () => {
    node = new ScriptedNode(1);
    node.lead(2);
    node.configure({ origin: undefined });
    node.cycle(node.commit(SET));
    expect([node.changes, node.proposed]).to.deep.equal([[], []]);
    node.cycle(node.commit(node.state.configuration));
    expect([node.changes.length, node.proposed.length]).to.deep.equal([1, 0]);
    node.cycle(node.commit(null));
    expect(node.proposed[0]?.command).to.include({ op: 'upgrade' });
  });

  it('leases that exceed one expiry entry are expired by the next without waiting for a sweep', () => {
    node.lead(2);
    node.apply({ op: 'grant', ttl: 1, at: 0 }, { op: 'grant', ttl: 1, at: 0 });
    node.cycle(node.commit({ op: 'time', at: 2_000, most: 1 }));
    expect(node.proposed[0]?.command).to.include({ op: 'time' });
  });

  it('waiting requests follow a new leader or term at once, and the change is reported', () => {
    node.request(GET);
    node.cycle();
    node.cycle();
    node.follow('n2', 3);
    node.cycle();
    node.follow(null);
    node.request(SET);
    node.cycle();
    node.follow('n3');
    node.cycle();
    expect(node.readIds).to.deep.equal([1, 2, 3].map(n => 2 ** 46 + n));
    expect(node.sent.map(({ type }) => type)).to.deep.equal(['forward']);
    expect(node.calls.filter(call => call === 'change')).to.have.length(3);
  });

  it('writes resume in the cycle in which a leadership transfer is given up', () => {
    node.lead(2);
    node.state.transfer = {};
    node.cycle();
    node.request(SET);
    node.state.transfer = undefined;
    node.cycle();
    expect(node.proposed).to.have.length(1);
  });

  it('reads wait for a read index from stage 5 on', () => {
    expect([4, 5].map(stage => new ScriptedNode(8, stage).request(GET).result)).to.deep.equal([
      'ok',
      'pending',
    ]);
  });

  it('a forwarded write fails when the link breaks, or a second after its leader was replaced', () => {
    const broken = node.request(SET);
    node.replica.onLinkDown('n2', true);
    const deposed = node.request(SET);
    node.follow('n3', 3);
    node.clock.advance(1_000);
    expect([broken.result, deposed.result]).to.deep.equal(['LEADER_LOST', 'pending']);
    node.clock.advance(100);
    expect(deposed.result).to.equal('LEADER_LOST');
  });

  it('the sweep ends requests that can no longer succeed', () => {
    node.lead(2);
    node.holds.hold(8);
    const requests = [
      { op: 'transfer-leader', to: 'n2' },
      { op: 'remove-node', node: 'n3', force: true },
      SET,
      GET,
    ];
    const calls = requests.map(request => node.request(request));
    node.follow(null, 3);
    node.clock.advance(2_100);
    node.follow('n3');
    node.clock.advance(100);
    expect(calls.map(({ result }) => result)).to.deep.equal([
      'TIMEOUT',
      'LEADER_LOST',
      'NO_LEADER',
      'NO_LEADER',
    ]);
  });

  it('heartbeats carry stalls, hash checks and failed logins', () => {
    node.receive({ type: 'heartbeat', term: 2, stalled: true, at: 11 });
    expect(node.replica.report.status.stalled).to.deep.equal(['commit']);
    node.replica.onFailedLogin('ann', 'host');
    node.cycle(node.commit(SET));
    node.cycle({ messages: [envelope('append-answer'), envelope('heartbeat-answer')] });
    const failedLogins = [['ann', 1, 'host']];
    expect(node.sent).to.deep.equal([
      { type: 'append-answer' },
      { type: 'heartbeat-answer', at: 11, hash: node.store.hash, failedLogins },
    ]);
    node.lead();
    node.state.log.last.index = 11;
    node.receive({ type: 'heartbeat-answer' });
    node.receive({ type: 'heartbeat-answer', failedLogins });
    node.clock.advance(6_000);
    expect(node.proposed[0]?.command).to.deep.include({ op: 'refused', logins: [['ann', 1, 'host']] });
    node.cycle({ messages: [envelope('heartbeat')] });
    expect(node.sent[2]).to.include({ stalled: true, at: 11 });
  });

  it('an idle replica still ticks and answers heartbeats, but sweeps once a second until it has work', () => {
    const countIn = (milliseconds: number) => {
      node.calls.length = 0;
      node.clock.advance(milliseconds);
      return ['tick', 'sweep'].map(name => node.calls.filter(call => call === name).length);
    };
    expect([countIn(2_000), countIn(2_000)]).to.deep.equal([
      [40, 20],
      [40, 2],
    ]);
    node.readies.push({ messages: [envelope('heartbeat-answer')] } as never);
    node.receive({ type: 'heartbeat', term: 2 });
    expect([node.sent.length, node.clock.due]).to.deep.equal([1, []]);
    node.receive({ type: 'vote' });
    expect(countIn(1_000), 'after another message').to.deep.equal([20, 10]);
    node.follow(null);
    expect(countIn(5_000), 'without a leader').to.deep.equal([100, 50]);
  });

  it('read indexes leave a replica idle, since nodes with watchers ask for one every second', () => {
    node.clock.advance(3_000);
    node.calls.length = 0;
    for (const type of ['read-index', 'read-index-answer']) node.receive({ type });
    node.readies.push({ reads: [{ number: 1, index: 0 }] } as never);
    node.clock.advance(2_000);
    expect(node.calls.filter(call => call === 'sweep')).to.have.length(2);
  });

  it('an idle replica handles whatever a heartbeat or a tick brings about', () => {
    node.clock.advance(3_000);
    node.follow('n3', 3);
    node.receive({ type: 'heartbeat', term: 3 });
    expect(node.calls.at(-1)).to.equal('change');
    node.clock.advance(3_000);
    node.readies.push({ ...node.commit(SET), vote: { term: 3, votedFor: null } });
    node.clock.advance(50);
    expect([node.store.rev, node.batches.length]).to.deep.equal([1, 1]);
  });

  it('a batch that does not become durable is reported as a disk stall', () => {
    node.readies.push(...Array(200).fill({ mark: 1 }));
    node.clock.advance(5_100);
    expect(node.replica.report.status.stalled).to.deep.equal(['disk']);
  });

  it('full memory is noticed in the next cycle, and the status shows the ledger', () => {
    node.cycle(node.commit(SET));
    expect(node.replica.report.healthMetrics.isFull).to.equal(false);
    expect(node.replica.report.status.memory).to.include({ keys: node.store.memory.keys, replies: 0 });
    node.heap.fill(0.7);
    node.cycle();
    expect(node.replica.report.healthMetrics.isFull).to.equal(true);
  });

  it('full memory is noticed by the next sweep while every cycle only serves reads', () => {
    node.cycle(node.commit(SET));
    node.heap.fill(0.7);
    const onlyReads = { reads: [{ number: 0, index: 0 }] };
    node.cycle(onlyReads);
    expect(node.replica.report.healthMetrics.isFull).to.equal(false);
    node.readies.push(...Array(100).fill(onlyReads));
    node.clock.advance(100);
    expect(node.replica.report.healthMetrics.isFull).to.equal(true);
  });

  it('the metrics show the links, a full disk, and the last backup', () => {
    node.disconnected.add('n3');
    node.storage.isFull = true;
    const connected = [
      ['n2', true],
      ['n3', false],
    ];
    expect(node.replica.report.healthMetrics).to.deep.include({ connected, isFull: true, backedUp: 0 });
  });

  it('the status shows how long the leader has been silent, and the newest snapshot', () => {
    expect(node.replica.report.status.silence).to.equal(undefined);
    Object.assign(node.core.heartbeats, { ticksSinceLeader: 3 });
    const snapshot = { index: 4, term: 1, bytes: 9 };
    Object.assign(node.context.storage.snapshots, { latest: { ...snapshot, hash: 'h' } });
    expect(node.replica.report.status).to.deep.include({ silence: 150, snapshot });
  });

  it('only a leader names outdated members, and ignores a report that it was removed', () => {
    node = new ScriptedNode(4);
    node.levels.n3 = 4;
    node.replica.onReportedRemoved();
    expect([node.replica.report.notices, node.calls.splice(0)]).to.deep.equal([[], ['removed']]);
    node.lead();
    node.replica.onReportedRemoved();
    expect([node.replica.report.notices[0]?.code, node.calls]).to.deep.equal(['outdated-members', []]);
  });

  it('a stopped replica has answered every request, and does nothing more', () => {
    const calls = [node.request(SET)];
    node.lead();
    for (const request of [SET, GET, { op: 'snapshot' }, { op: 'remove-node', node: 'n3' }])
      calls.push(node.request(request));
    node.replica.stop();
    expect(calls.map(({ result }) => result)).to.deep.equal([
      'LEADER_LOST',
      ...Array(4).fill('SHUTTING_DOWN'),
    ]);
    node.receive({ type: 'vote' });
    node.replica.onDurable(1);
    node.clock.advance(1_000);
    expect([node.cycles, node.calls]).to.deep.equal([1, []]);
  });
});
