import { expect } from 'chai';
import { ClusterFeatureLevel } from '../../../../server/replica/cluster/cluster-level.ts';
import { ClusterTime } from '../../../../server/replica/leases/cluster-time.ts';
import { Renewals } from '../../../../server/replica/leases/renewals.ts';
import { Reads } from '../../../../server/replica/reads/reads.ts';
import { FailedLoginReports } from '../../../../server/replica/writes/failed-logins.ts';
import { LeaderEntries } from '../../../../server/replica/writes/leader-entries.ts';
import { VERSION } from '../../../../src/wire/version.ts';
import { withThresholds } from '../../../shared/thresholds.ts';
import { FakeNode, type Fields } from '../fake-node.ts';

class ProposingNode extends FakeNode {
  readonly logins = new FailedLoginReports(this.context);
  readonly #entries: LeaderEntries;

  readonly time: ClusterTime;

  /** All members support exactly this level. */
  constructor(level: number, newTokenKey?: () => string) {
    super(level);
    Object.assign(this.levels, { n2: level, n3: level });
    const { context, logins } = this;
    const time = new ClusterTime(context);
    this.time = time;
    this.#entries = new LeaderEntries(
      context,
      time,
      new ClusterFeatureLevel(context),
      logins,
      new Renewals(context, time, new Reads(context, 0)),
      newTokenKey,
    );
  }

  next(): Fields | undefined {
    this.#entries.propose();
    return this.proposed.pop()?.command as Fields | undefined;
  }
}

describe('the entries that a leader proposes by itself', () => {
  withThresholds({ expiriesPerEntry: 512 });

  it('one entry is in flight at a time in each term, and none while the disk is full', () => {
    const node = new ProposingNode(4);
    Object.assign(node.levels, { n2: 5, n3: 5 });
    expect([node.next()?.op, node.takeCycle(), node.next()]).to.deep.equal(['upgrade', true, undefined]);
    node.state.lastApplied = 11;
    expect(node.next()?.op).to.equal('upgrade');
    node.lead();
    node.storage.isFull = true;
    expect(node.next()).to.equal(undefined);
    node.storage.isFull = false;
    expect(node.next()?.op).to.equal('upgrade');
    node.follow('n2', 9);
    expect(node.next()).to.equal(undefined);
  });

  it('a token key is proposed once access control is on', () => {
    const key = () => 'key';
    const [node, keyless] = [new ProposingNode(10, key), new ProposingNode(10)];
    expect(node.next()).to.equal(undefined);
    for (const each of [node, keyless]) each.turnAccessControlOn();
    node.follow('n2');
    expect([node.next(), keyless.next()]).to.deep.equal([undefined, undefined]);
    node.lead();
    const command = { op: 'token-key', key: 'key', at: 0, epoch: 1_000_000 };
    expect(node.next()).to.deep.equal(command);
    node.apply(command);
    node.lead();
    expect(node.next()).to.equal(undefined);
  });

  it('a time entry bounds its expiries, and waits for the upgrade of old data', () => {
    const commandAt = (level: number) => {
      const node = new ProposingNode(level);
      node.apply({ op: 'grant', ttl: 5, at: 0 });
      for (; node.clock.time < 1_000; node.clock.time += 100) node.time.tick();
      return node.next();
    };
    expect([3, 10].map(commandAt)).to.deep.equal([
      { op: 'upgrade', level: 10, version: VERSION },
      { op: 'time', at: 1_000, epoch: 1_000_000, most: 512 },
    ]);
  });

  it('failed logins are kept until the leader has a quorum', () => {
    const node = new ProposingNode(10);
    node.logins.add('ann', 1, 'host');
    node.follow('n2');
    expect(node.next()).to.equal(undefined);
    node.lead();
    node.state.hasQuorum = false;
    expect(node.next()).to.equal(undefined);
    node.state.hasQuorum = true;
    expect(node.next()).to.deep.include({ op: 'refused', logins: [['ann', 1, 'host']] });
  });
});
