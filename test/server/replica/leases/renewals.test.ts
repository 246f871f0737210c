import { expect } from 'chai';
import { OBJECT_BYTES } from '../../../../server/memory/sizes.ts';
import { ClusterTime } from '../../../../server/replica/leases/cluster-time.ts';
import { LeaseReads } from '../../../../server/replica/leases/lease-reads.ts';
import { Renewals } from '../../../../server/replica/leases/renewals.ts';
import type { Command } from '../../../../server/state/command-levels.ts';
import { apply } from '../../../../server/state/commands.ts';
import { Call, FakeNode } from '../fake-node.ts';

const LEASE = 7;
const TTL_MS = 3_000;

/** A node whose lease of 3 s was opened at 1 s. Its next renewal counts as missed at 3 s. */
class NodeWithOpenLease extends FakeNode {
  readonly time = new ClusterTime(this.context);
  readonly renewals = new Renewals(this.context, this.time, { confirm: () => {} });
  readonly leaseReads = new LeaseReads(this.context, {
    time: this.time,
    renewals: this.renewals,
    reads: {
      read: (_, responder) => responder.reply({ ok: true, rev: 0, leases: [{ lease: LEASE, ttl: 3 }] }),
    },
  });
  readonly #unapplied: Command[] = [];

  constructor() {
    super();
    this.log({ op: 'grant', lease: LEASE, ttl: 3, at: 0 });
    this.applyAll();
    this.runUntil(1_000);
    this.log({ op: 'renew', lease: LEASE, ahead: 40_000, at: 1_000 });
    this.applyAll();
  }

  runUntil(time: number): void {
    while (this.clock.time < time) {
      this.clock.time += 100;
      this.time.tick();
    }
  }

  log(command: Command): void {
    const { log, term } = this.state;
    log.last = { index: log.last.index + 1, term };
    this.#unapplied.push(command);
    this.renewals.onProposed(command, log.last.index);
  }

  logClosing(): void {
    this.log({ op: 'time', at: this.time.now(), renewed: this.renewals.dueRenewals() });
  }

  applyAll(): void {
    for (const command of this.#unapplied.splice(0)) {
      if (command.op === 'time') this.renewals.onClosed(command.renewed);
      if (command.op === 'renew') this.renewals.apply(this.state.term, command);
      else apply(this.store, command);
      this.state.lastApplied += 1;
    }
  }

  get deadline(): number | undefined {
    return this.store.leases.get(LEASE)?.deadline;
  }
}

describe('a renewal in memory', () => {
  it('needs a valid login, and the permission to write the keys of the lease', () => {
    const node = new NodeWithOpenLease();
    const loginOf = (user: string) => node.store.access.user(user)?.login;
    node.apply(
      { op: 'set', key: '/a', value: '', lease: LEASE },
      { op: 'set-user', user: 'guest', hash: 'hash' },
      { op: 'set-user', user: 'root', hash: 'old', all: true },
    );
    const oldLogin = loginOf('root');
    node.apply({ op: 'set-user', user: 'root', hash: 'new' }, { op: 'access', on: true });
    const renewsAs = (login: number | undefined) =>
      node.renewals.renewInMemory(
        { op: 'renew', lease: LEASE },
        new Call({ login }),
        node.state.lastApplied + 1,
        1_000,
      );
    expect({
      permitted: renewsAs(loginOf('root')),
      anonymous: renewsAs(undefined),
      oldPassword: renewsAs(oldLogin),
      withoutRole: renewsAs(loginOf('guest')),
    }).to.deep.equal({ permitted: true, anonymous: false, oldPassword: false, withoutRole: false });
  });
});

describe('many open leases', () => {
  const COUNT = 2_500;
  const ids = Array.from({ length: COUNT }, (_, index) => 100 + index);

  /** The leases of a minute are granted at 1 s. Each is then renewed once, and opened if the leader allows it. */
  function leaderWithLeases(prepare = (_: NodeWithOpenLease) => {}): NodeWithOpenLease {
    const node = new NodeWithOpenLease();
    prepare(node);
    for (const lease of ids) node.log({ op: 'grant', lease, ttl: 60, at: 1_000 });
    node.applyAll();
    for (const lease of ids) {
      const request = { op: 'renew', lease } as const;
      const ahead = node.renewals.aheadField(request, new Call(), node.state.log.last.index + 1, 1_000);
      node.log({ ...request, ...ahead, at: 1_000 });
    }
    node.applyAll();
    return node;
  }

  const renewAll = (node: NodeWithOpenLease) =>
    node.renewals.renewInMemory(
      { op: 'renew', leases: ids },
      new Call(),
      node.state.lastApplied + 1,
      node.time.now(),
    );

  it('any number is open, and has an account', () => {
    const node = leaderWithLeases();
    node.renewals.sweep();
    expect(node.renewals.openCount).to.equal(COUNT + 1);
    expect(node.ledger.accounts.renewals.bytes).to.be.above(100 * COUNT);
  });

  it('no more are opened than their account holds', () => {
    const node = leaderWithLeases(({ ledger }) =>
      ledger.accounts.renewals.fitTo(2_000 * OBJECT_BYTES.openLease),
    );
    expect(node.renewals.openCount).to.equal(2_000);
  });

  it('a new leader closes them in bounded entries, all as of its election', () => {
    const node = leaderWithLeases();
    node.state.term += 1;
    const entries = [1_000, 2_000, 3_000].map(time => {
      node.runUntil(time);
      const renewed = node.renewals.dueRenewals();
      node.log({ op: 'time', at: time, renewed });
      node.applyAll();
      return {
        count: renewed.length,
        times: [...new Set(renewed.map(([, at]) => at))],
        more: node.renewals.hasClosingBacklog,
      };
    });
    expect(entries).to.deep.equal([
      { count: 1_000, times: [1_000], more: true },
      { count: 1_000, times: [1_000], more: true },
      { count: 501, times: [1_000], more: false },
    ]);
  });

  it('their renewals are announced in bounded heartbeats', () => {
    const node = leaderWithLeases();
    expect(renewAll(node)).to.equal(true);
    const counts = [1, 2, 3, 4].map(round => {
      const { renewed = '[]' } = node.renewals.announcements.annotate({
        type: 'heartbeat',
        term: node.state.term,
        commit: 0,
        round,
      });
      return JSON.parse(renewed).length;
    });
    expect(counts).to.deep.equal([1_000, 1_000, 500, 0]);
  });

  it('an extension prolongs the window, and does not count as a renewal', () => {
    const node = leaderWithLeases();
    node.runUntil(16_000);
    renewAll(node);
    node.runUntil(17_000);
    const extensions = [1, 2, 3, 4].flatMap(() => node.renewals.takeDueExtensions());
    expect(extensions.map(({ leases }) => leases?.length)).to.deep.equal([1_000, 1_000, 500]);
    for (const extension of extensions) node.log(extension);
    node.applyAll();
    expect(node.renewals.timeLeftMs(100), 'the time left').to.equal(59_000);
    node.runUntil(31_000);
    expect(renewAll(node), 'a renewal after the first window is served in memory').to.equal(true);
  });

  it('a closing does not undo a renewal whose margin would end with that of the last extension', () => {
    const node = new NodeWithOpenLease();
    node.log({ op: 'renew', leases: [LEASE], ahead: 60_000, at: 1_000 });
    node.applyAll();
    node.runUntil(21_000);
    const request = { op: 'renew', lease: LEASE } as const;
    node.log({
      ...request,
      ...node.renewals.aheadField(request, new Call(), node.state.lastApplied + 1, 21_000),
      at: 21_000,
    });
    node.logClosing();
    node.applyAll();
    expect(node.deadline).to.equal(21_000 + TTL_MS);
  });

  it('no extension follows the revocation of a lease', () => {
    const node = leaderWithLeases();
    node.runUntil(16_000);
    renewAll(node);
    node.log({ op: 'revoke', lease: 100 });
    expect(node.renewals.takeDueExtensions()[0]?.leases).to.include(101).and.not.include(100);
  });
});

describe('the closing of a lease', () => {
  const IN_FLIGHT: Record<string, readonly Command[]> = {
    'a renewal': [{ op: 'renew', lease: LEASE, at: 2_900 }],
    'a renewal that opens the lease again': [{ op: 'renew', lease: LEASE, ahead: 40_000, at: 2_900 }],
    'a new lease with the same id': [
      { op: 'revoke', lease: LEASE },
      { op: 'grant', lease: LEASE, ttl: 3, at: 2_900 },
    ],
  };

  for (const [what, commands] of Object.entries(IN_FLIGHT))
    it(`never overrides ${what} that is in flight`, () => {
      const node = new NodeWithOpenLease();
      node.runUntil(2_900);
      for (const command of commands) node.log(command);
      node.runUntil(3_000);
      node.logClosing();
      node.applyAll();
      node.runUntil(5_900);
      node.logClosing();
      node.applyAll();
      expect(node.deadline).to.be.within(2_900 + TTL_MS, 3_000 + TTL_MS);
    });

  const CAUSES: Record<string, (node: NodeWithOpenLease) => void> = {
    'a peer has reconnected': node => node.renewals.onPeerConnected(),
    'a new term has begun': node => Object.assign(node.state, { term: node.state.term + 1 }),
    'a quick renewal has made the next one due sooner': node => {
      node.renewals.renewInMemory(
        { op: 'renew', lease: LEASE },
        new Call(),
        node.state.lastApplied + 1,
        1_100,
      );
      node.runUntil(2_200);
    },
  };

  for (const [cause, act] of Object.entries(CAUSES))
    it(`is due earlier than the last check expected if ${cause}`, () => {
      const node = new NodeWithOpenLease();
      expect(node.renewals.dueRenewals()).to.deep.equal([]);
      act(node);
      expect(node.renewals.dueRenewals().map(([id]) => id)).to.deep.equal([LEASE]);
    });

  it('sends a renewal that arrives meanwhile through the log', () => {
    const node = new NodeWithOpenLease();
    const renewInMemory = () =>
      node.renewals.renewInMemory(
        { op: 'renew', lease: LEASE },
        new Call(),
        node.state.lastApplied + 1,
        1_000,
      );
    expect(renewInMemory()).to.equal(true);
    node.runUntil(3_000);
    node.logClosing();
    expect(renewInMemory()).to.equal(false);
  });

  it('does not wait for a request that will be rejected', () => {
    const node = new NodeWithOpenLease();
    node.runUntil(3_000);
    node.log({ op: 'grant', lease: LEASE, ttl: 60, at: 3_000 });
    node.logClosing();
    node.applyAll();
    expect(node.deadline).to.equal(1_000 + TTL_MS);
  });
});

describe('the time that a lease has left at a follower', () => {
  for (const { rule, read, laterTerms, left } of [
    { rule: 'follows the read index if the heartbeats are old', read: {}, laterTerms: 0, left: 1 },
    { rule: 'ignores the read index of an earlier term', read: {}, laterTerms: 1, left: 3 },
    { rule: 'ignores the read index in a stale read', read: { read: 'stale' }, laterTerms: 0, left: 3 },
  ] as const)
    it(rule, () => {
      const node = new NodeWithOpenLease();
      node.log({ op: 'revoke', lease: LEASE });
      node.log({ op: 'grant', lease: LEASE, ttl: 3, at: 1_000 });
      node.applyAll();
      node.follow('n2');
      const { term } = node.state;
      node.time.onHeartbeat(term, 1_500);
      node.time.onReadIndex({ type: 'read-index-answer', term, number: 1, index: 0, time: 3_500 });
      node.state.term += laterTerms;
      const call = new Call();
      node.leaseReads.read({ op: 'leases', ...read }, call);
      expect(call.fields.leases[0].left).to.equal(left);
    });

  it('does not count the time in which the follower may have missed renewals', () => {
    const node = new NodeWithOpenLease();
    node.follow('n2');
    const { term } = node.state;
    node.renewals.announcements.onHeartbeat({
      type: 'heartbeat',
      term,
      commit: 0,
      round: 1,
      time: 1_500,
      renewed: `[${LEASE}]`,
    });
    node.time.onReadIndex({ type: 'read-index-answer', term, number: 1, index: 0, time: 9_000 });
    const call = new Call();
    node.leaseReads.read({ op: 'leases' }, call);
    expect(call.fields.leases[0].left).to.equal(3);
  });

  it('counts from a renewal whose heartbeat overtook the entry that opens the lease', () => {
    const node = new NodeWithOpenLease();
    node.follow('n2');
    const { term } = node.state;
    node.renewals.announcements.onHeartbeat({
      type: 'heartbeat',
      term,
      commit: 0,
      round: 1,
      time: 4_500,
      renewed: `[${LEASE}]`,
    });
    node.log({ op: 'renew', lease: LEASE, ahead: 40_000, at: 2_000 });
    node.applyAll();
    const call = new Call();
    node.leaseReads.read({ op: 'leases' }, call);
    expect(call.fields.leases[0].left).to.equal(3);
  });
});

describe('the time left at a follower that has caught up with old entries, but has heard no heartbeat', () => {
  function readLeases(fields: object = {}) {
    const node = new NodeWithOpenLease();
    node.state.role = 'follower';
    const call = new Call();
    node.leaseReads.read({ op: 'leases', ...fields }, call);
    return { node, call };
  }

  it('is reported with the time of the next heartbeat', () => {
    const { node, call } = readLeases();
    expect(call.result).to.equal('pending');
    node.renewals.announcements.onHeartbeat({
      type: 'heartbeat',
      term: node.state.term,
      commit: 0,
      round: 1,
      time: 3_000,
    });
    expect(call.fields.leases[0].left).to.equal(1);
  });

  it('is estimated if no heartbeat arrives', () => {
    const { node, call } = readLeases();
    node.runUntil(1_600);
    expect(call.result).to.equal('ok');
  });

  it('is estimated at once for a stale read', () => {
    expect(readLeases({ read: 'stale' }).call.result).to.equal('ok');
  });
});
