import { expect } from 'chai';
import { configurationWithVoters, EMPTY_DISK } from '../../../sim/core/model-disk.ts';
import {
  type Configuration,
  finalConfiguration,
  jointConfiguration,
  NO_CONFIGURATION,
} from '../../../src/raft/configuration.ts';
import { type InitialState, State } from '../../../src/raft/state.ts';

describe('stage 8: the final configuration (§6)', () => {
  it('the final configuration drops removed voters and their data-directory ids, and keeps the learners', () => {
    const nodes = { n1: 'a:1', n2: 'b:1', learner: 'c:1' };
    const from: Configuration = {
      op: 'configure',
      nodes,
      voters: ['n1', 'n2'],
      instances: { n2: 'disk-2', learner: 'disk-3' },
    };
    expect(finalConfiguration(jointConfiguration(from, { ...from, voters: ['n1'] }))).to.deep.equal({
      op: 'configure',
      nodes: { n1: 'a:1', learner: 'c:1' },
      voters: ['n1'],
      instances: { learner: 'disk-3' },
    });
  });
});

describe('stage 8: whether a node was ever a member', () => {
  function nonMemberState(changes: Partial<InitialState> = {}): State {
    return new State({
      id: 'n2',
      configuration: NO_CONFIGURATION,
      base: { index: 0, term: 0 },
      ...EMPTY_DISK,
      ...changes,
    });
  }

  /** Appends a configuration of these voters to the log. */
  function configure(state: State, ...voters: string[]): void {
    state.append([
      { index: state.log.last.index + 1, term: 0, command: configurationWithVoters(voters), size: 64 },
    ]);
  }

  it('a node remembers across a restart that it was a member', () => {
    expect([nonMemberState().wasMember, nonMemberState({ wasMember: true }).wasMember]).to.deep.equal([
      false,
      true,
    ]);
  });

  it('a node was a member if a committed configuration named it', () => {
    const state = nonMemberState();
    configure(state, 'n1', 'n2');
    state.commitTo(1);
    configure(state, 'n1');
    expect(state.wasMember).to.equal(true);
  });

  it('a node was never a member if the configuration that named it was rolled back', () => {
    const state = nonMemberState();
    configure(state, 'n1', 'n2');
    state.truncate(1);
    expect(state.wasMember).to.equal(false);
  });
});
