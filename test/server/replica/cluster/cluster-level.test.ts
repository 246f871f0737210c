import { expect } from 'chai';
import type { Responder } from '../../../../server/ports/requests.ts';
import { ClusterFeatureLevel } from '../../../../server/replica/cluster/cluster-level.ts';
import { MAX_FEATURE_LEVEL as MAX } from '../../../../server/state/command-levels.ts';
import { failure } from '../../../../src/wire/errors.ts';
import { MIN_SERVING_LEVEL } from '../../../../src/wire/feature-levels.ts';
import type { WriteRequest } from '../../../../src/wire/ops.ts';
import { failed } from '../../../../src/wire/reply.ts';
import { Call, FakeNode } from '../fake-node.ts';

/** Needs feature level 8. */
const POLICY: WriteRequest = { op: 'remove-policy', prefix: '/p/' };
const OK = { ok: true, rev: 0 } as const;

describe('the feature level of a cluster', () => {
  let node: FakeNode;
  let level: ClusterFeatureLevel;
  let forwarded: Map<string, Responder>;
  let barriers: (() => void)[];

  beforeEach(() => {
    node = new FakeNode(4);
    // Low levels stand in for those of future versions.
    level = new ClusterFeatureLevel(node.context, 1);
    forwarded = new Map();
    barriers = [];
  });

  function hold(request = {}): Call {
    const call = new Call();
    level.holdEverywhere(request, call, {
      reads: { confirm: (_: Responder, run: () => void) => barriers.push(run) },
      forwarding: {
        forward: (sent: object, responder: Responder, { id }: { id: string }) => {
          expect(sent).to.deep.equal({ op: 'hold-level', on: true });
          forwarded.set(id, responder);
        },
      },
    } as never);
    return call;
  }

  function release(deadline = 5_000): Call {
    const call = new Call({ deadline });
    level.release(call);
    return call;
  }

  it('the level rises to the highest one that every member has announced', () => {
    const proposals = [MAX, 6, 5, 4, 3, undefined].map(announced => {
      node.levels.n3 = announced;
      return level.proposeUpgrade()?.level;
    });
    expect(proposals).to.deep.equal([MAX, 6, 5, undefined, undefined, undefined]);
  });

  it('the level rises to the lowest serving level although members are unknown and a lower level is held', () => {
    Object.assign(node.levels, { n2: undefined, n3: undefined });
    node.holds.hold(4);
    level = new ClusterFeatureLevel(node.context);
    expect({ hold: level.hold, proposed: level.proposeUpgrade()?.level }).to.deep.equal({
      hold: undefined,
      proposed: MIN_SERVING_LEVEL,
    });
  });

  it('no level below the lowest serving level is held', () => {
    level = new ClusterFeatureLevel(node.context);
    expect({
      own: hold().result,
      forwarded: hold({ forward: false }).result,
      stored: node.hold,
    }).to.deep.equal({
      own: 'CHANGE_IN_PROGRESS',
      forwarded: 'CHANGE_IN_PROGRESS',
      stored: undefined,
    });
  });

  it('an absent founder counts only once it has connected', () => {
    node.absent.add('n3');
    node.levels.n3 = undefined;
    expect(level.proposeUpgrade()?.level).to.equal(MAX);
    node.levels.n3 = 5;
    expect(level.proposeUpgrade()?.level).to.equal(5);
  });

  it('a write is allowed from its own feature level on', () => {
    const write: WriteRequest = { op: 'set-user', user: 'ann', id: 1, timeout: 9 };
    expect([level.allows(write), level.allows(POLICY)]).to.deep.equal([true, false]);
    expect(new ClusterFeatureLevel(new FakeNode(3).context).allows(write)).to.equal(true);
  });

  it('a write that needs a higher level is rejected with the steps that raise it', () => {
    expect(level.rejectionFor(POLICY).message).to.match(/level 8, but the cluster is at 4; all members now/);
    node.levels.n3 = 7;
    expect(level.rejectionFor(POLICY)).to.deep.include({ level: 8, nodes: ['n3'], retry: true });
    expect(level.rejectionFor(POLICY).message).to.include('; upgrade n3 to the version that n1 runs');
    node.holds.hold(4);
    expect(level.rejectionFor(POLICY)).to.include({ retry: false });
    expect(level.rejectionFor(POLICY).message).to.include('rolled back; first upgrade n3');
    node.levels.n3 = 8;
    expect(level.rejectionFor(POLICY).message).to.include('rolled back: raftline hold-level off');
  });

  it('a follower rejects a write that the version of its leader does not support', () => {
    const codeAt = (announced: number | undefined, write: object) => {
      node.levels.n2 = announced;
      return level.checkLeaderSupport('n2', write as WriteRequest)?.code;
    };
    expect(codeAt(7, POLICY)).to.equal('CHANGE_IN_PROGRESS');
    expect(codeAt(3, { op: 'set-user', user: 'ann' })).to.equal(undefined);
    expect(codeAt(undefined, POLICY)).to.equal(undefined);
  });

  it('a hold succeeds once every peer has confirmed it and a read barrier has passed', () => {
    const call = hold();
    expect([...forwarded.keys()]).to.deep.equal(['n2', 'n3']);
    forwarded.get('n2')?.reply(OK);
    expect(barriers).to.have.length(0);
    forwarded.get('n3')?.reply(OK);
    forwarded.get('n3')?.reply(OK);
    expect([call.result, barriers.length]).to.deep.equal(['pending', 1]);
    barriers[0]?.();
    expect(call.outcomes).to.deep.equal([{ ok: true, rev: 0, level: 4 }]);
    expect(level.proposeUpgrade()).to.equal(undefined);
  });

  it('a hold that a peer does not confirm has an unknown outcome', () => {
    const call = hold();
    forwarded.get('n2')?.reply(failed(failure('TIMEOUT', '')));
    expect(call.fields).to.include({ code: 'NODE_UNREACHABLE', definite: false });
  });

  it('a hold goes to the leader and to each node that is connected in either direction', () => {
    node.configure({ nodes: Object.fromEntries([1, 2, 3, 4, 5, 6].map(n => [`n${n}`, `n${n}:1`])) });
    node.disconnected.add('n3').add('n4').add('n5');
    node.follow('n4');
    hold();
    expect([...forwarded.keys()]).to.deep.equal(['n2', 'n3', 'n4', 'n6']);
  });

  it('a forwarded hold is stored even at the highest level, and is not passed on', () => {
    node.store.raiseFeatureLevel(MAX);
    expect(hold().result).to.equal('BAD_REQUEST');
    expect(level.hold).to.equal(undefined);
    expect(hold({ forward: false }).result).to.equal('ok');
    expect([level.hold?.level, forwarded.size]).to.deep.equal([MAX, 0]);
  });

  it('a node at its highest level passes a hold on if another member supports a higher one', () => {
    node.store.raiseFeatureLevel(MAX);
    node.levels.n3 = MAX + 1;
    hold();
    expect(level.hold).to.include({ level: MAX });
    expect([...forwarded.keys()]).to.include('n3');
  });

  it('a full disk fails a new hold, but not one that is already stored', () => {
    node.storage.isFull = true;
    expect(hold({ forward: false }).result).to.equal('NO_SPACE');
    node.hold = { level: 4 } as never;
    expect(hold({ forward: false }).result).to.equal('ok');
  });

  it('a hold is too late only while the upgrade entry of this leader is in flight', () => {
    node.levels.n3 = 6;
    level.proposeUpgrade();
    expect(hold().fields.message).to.include('already at feature level 6');
    expect(forwarded.size).to.equal(0);
    node.follow('n2');
    expect(hold({ forward: false }).result).to.equal('ok');
    node.lead(3);
    expect(hold({ forward: false }).result).to.equal('ok');
    node.lead(2);
    node.store.raiseFeatureLevel(6);
    expect(hold({ forward: false }).result).to.equal('ok');
  });

  for (const [raised, result] of [
    [6, 'ok'],
    [MAX, 'BAD_REQUEST'],
  ] as const)
    it(`a hold that an upgrade overtakes applies to the new level, unless that is the highest (${raised})`, () => {
      node.configure({ nodes: { n1: 'n1:1' } });
      const call = hold();
      node.store.raiseFeatureLevel(raised);
      for (const run of barriers) run();
      expect([call.result, level.hold?.level]).to.deep.equal([result, result === 'ok' ? 6 : undefined]);
    });

  it('a release raises the level, and succeeds once it has risen', () => {
    expect(release().result, 'without a hold').to.equal('ok');
    node.holds.hold(4);
    node.levels.n3 = 4;
    expect(release().fields).to.deep.include({ code: 'CHANGE_IN_PROGRESS', nodes: ['n3'] });
    node.levels.n3 = 5;
    const call = release();
    level.sweep(4_999);
    expect([call.result, level.proposeUpgrade()?.level]).to.deep.equal(['pending', 5]);
    node.store.raiseFeatureLevel(5);
    level.sweep(4_999);
    expect(call.outcomes).to.deep.equal([{ ok: true, rev: 0, level: 5 }]);
  });

  it('a release ends at its deadline or with the leadership, and the level stays held', () => {
    node.holds.hold(4);
    release(100);
    level.sweep(100);
    expect(level.proposeUpgrade()).to.equal(undefined);
    const call = release();
    node.follow('n2');
    level.sweep(100);
    expect(call.result).to.equal('LEADER_LOST');
  });

  it('a notice names the connected members that keep the level down', () => {
    expect(level.notices).to.deep.equal([]);
    Object.assign(node.levels, { n2: undefined, n3: 4 });
    expect(level.notices[0]?.message).to.match(/^n3 runs an earlier version/);
    node.levels.n2 = 5;
    expect(level.notices[0]?.message).to.match(/^n2, n3 run an earlier version/);
    node.store.raiseFeatureLevel(MAX);
    expect(level.notices).to.deep.equal([]);
  });
});
