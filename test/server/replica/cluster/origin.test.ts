import { expect } from 'chai';
import { ClusterOrigin } from '../../../../server/replica/cluster/origin.ts';
import { type Configuration, configurationOf } from '../../../../src/raft/configuration.ts';
import type { Core } from '../../../../src/raft/core.ts';
import { State } from '../../../../src/raft/state.ts';
import { FakeNode } from '../fake-node.ts';

describe('the origin id of a cluster', () => {
  const nodes = { n1: 'n1:7001', n2: 'n2:7001' };
  const configuration = configurationOf({ nodes, voters: ['n1'] });
  const withOrigin = configurationOf({ nodes, voters: ['n1'], origin: 'first' });

  /** The configuration that a leader proposes, if any, given the configurations in its log. */
  function configurationAfter(...configurations: readonly Configuration[]): Configuration | undefined {
    const entries = configurations.map((command, index) => ({
      index: index + 1,
      term: 1,
      command,
      size: 64,
    }));
    const vote = { term: 1, votedFor: 'n1' };
    const base = { index: 0, term: 0 };
    const state = new State({ id: 'n1', configuration, vote, base, entries, commit: entries.length });
    let result: Configuration | undefined;
    const change = (to: Configuration) => {
      result = to;
    };
    state.role = 'leader';
    const core = {
      state,
      membership: { changeBlocker: undefined, proposeChange: change },
    } as unknown as Core;
    new ClusterOrigin({ core, scheduleReadyCycle: () => {} }, () => 0.5).proposeIfMissing();
    return result;
  }

  it('a cluster without an origin id is assigned a random id', () => {
    expect(configurationAfter(configuration)).to.deep.equal({ ...configuration, origin: '8000000080000000' });
  });

  it('an existing origin id never changes', () => {
    expect(configurationAfter(configuration, withOrigin)).to.equal(undefined);
  });

  it('an origin id dropped by a leader of an older version is restored', () => {
    expect(configurationAfter(withOrigin, configuration)).to.deep.equal(withOrigin);
  });
});

describe('when an origin id is proposed', () => {
  it('only a leader proposes one, once its no-op is committed and nothing else is in progress', () => {
    const proposesWith = (state: object, changeBlocker?: 'change') => {
      const node = new FakeNode();
      node.configure({ origin: undefined });
      Object.assign(node.state, state);
      node.core.membership.changeBlocker = changeBlocker;
      const origin = new ClusterOrigin(node.context, () => 0.5);
      origin.proposeIfMissing();
      expect(origin.isPending).to.equal(false);
      return [node.changes.map(({ force }) => force), node.takeCycle()];
    };
    expect(proposesWith({ commitIndex: 5 })).to.deep.equal([[false], true]);
    const blocked = [{ role: 'follower' }, { commitIndex: 4 }, { transfer: {} }].map(state =>
      proposesWith(state),
    );
    for (const result of [...blocked, proposesWith({}, 'change')]) expect(result).to.deep.equal([[], false]);
  });
});
