import { inspect } from 'node:util';
import { expect } from 'chai';
import { messageOf } from '../../sim/checks/violation.ts';
import { CoreCluster } from '../../sim/core/core-cluster.ts';
import {
  type Bounds,
  FIGURE_8_SEARCH,
  formatBounds,
  parseBounds,
  STAGE_SEARCHES,
} from '../../sim/explore/bounds.ts';
import { type Counterexample, toCounterexample } from '../../sim/explore/counterexample.ts';
import { IDS, IGNORED_FIELDS, keyOf } from '../../sim/explore/equality.ts';
import { loadOpenCore } from '../../sim/explore/open-core.ts';
import { Search } from '../../sim/explore/search.ts';
import { StateSet } from '../../sim/explore/state-set.ts';
import type { Patch } from '../../sim/mutants/variants.ts';
import { Raft } from '../../stages/8-membership/raft.ts';
import { full, long, slow } from '../shared/long.ts';
import { checkScenario } from '../shared/scenario-file.ts';

const ELECTION_FILE = 'stages/6-election/election.ts';

const searchesOf = (stage: number) => STAGE_SEARCHES.filter(bounds => bounds.stage === stage);

/** Also checks that the scenario fails with the bug, and passes without it. */
async function expectFound(
  searches: readonly Bounds[],
  bug: Patch,
  property: string,
): Promise<Counterexample> {
  for (const bounds of searches) {
    const make = await loadOpenCore(bounds.stage, bug);
    const { failingHistory } = new Search(make, bounds).run();
    if (failingHistory === undefined) continue;
    const found = toCounterexample(make, failingHistory);
    expect(messageOf(found.error)).to.contain(property);
    expect(() => checkScenario(make, 'found.txt', found.script)).to.throw(property);
    checkScenario((...args) => new Raft(...args), 'found.txt', found.script);
    return found;
  }
  throw new Error('no search has found the bug');
}

describe('the search of short histories', function () {
  this.timeout(0); // the number of states bounds a search

  slow.it('finds a vote that is not persisted, and lists the steps with their effects', async () => {
    const bug = { file: ELECTION_FILE, find: 'state.setTermAndVote(term, from);', replace: '' };
    const { lines } = await expectFound(searchesOf(6), bug, 'durable votes');
    expect(lines).to.deep.equal([
      ' 1. n1 times out                           pre-candidate in term 0',
      " 2. n2 gets n1's PreVote request (term 1)",
      " 3. n1 gets n2's pre-vote (term 1)         candidate in term 1, vote n1",
      " 4. n2 gets n1's RequestVote (term 1)      follower in term 1",
    ]);
  });

  full.it('finds a vote that a restart forgets', async () => {
    const bug = {
      file: 'src/raft/state.ts',
      find: 'this.#vote = vote;',
      replace: 'this.#vote = { term: vote.term, votedFor: null };',
    };
    const { script } = await expectFound(searchesOf(6), bug, 'one vote a term');
    expect(script).to.contain('reboot');
  });

  long.it('finds a missing comparison of logs', async () => {
    const bug = { file: ELECTION_FILE, find: 'if (lastTerm !==', replace: 'return true; if (lastTerm !==' };
    const { lines } = await expectFound(searchesOf(6), bug, 'Leader Completeness');
    expect(lines).to.have.length(13);
  });

  full.it('finds a late vote that counts', async () => {
    const bug = {
      file: ELECTION_FILE,
      find: 'if (message.term < term)',
      replace: 'if (message.term < term && message.type !== "vote")',
    };
    const { lines } = await expectFound(searchesOf(6), bug, 'Election Safety');
    expect(lines).to.have.length(13);
  });

  full.it('finds a snapshot that is installed without its last term', async () => {
    const bug = {
      file: 'src/raft/state.ts',
      find: 'this.log.resetTo(snapshot)',
      replace: 'this.log.resetTo({ index, term: 0 })',
    };
    await expectFound(searchesOf(7), bug, 'State Machine Safety');
  });

  full.it('finds one quorum in a joint configuration', async () => {
    const bug = {
      file: 'src/raft/configuration.ts',
      find: 'new Quorum(voters, old)',
      replace: 'new Quorum([...new Set([...voters, ...old])])',
    };
    await expectFound(searchesOf(8), bug, 'durability');
  });

  full.it('finds Figure 8 with larger bounds', async () => {
    const bug = {
      file: 'stages/4-log-replication/replication.ts',
      find: ' || log.termAt(index) !== state.term',
      replace: '',
    };
    await expectFound([FIGURE_8_SEARCH], bug, 'Leader Completeness');
  });

  slow.it('says whether it has exhausted its bounds', async () => {
    const make = await loadOpenCore(6);
    const bounds = parseBounds(['stage=6', 'terms=1', 'contenders=1']);
    const whole = new Search(make, bounds).run();
    const half = new Search(make, { ...bounds, states: whole.states / 2 }).run();
    expect({ whole: whole.isExhausted, half: half.isExhausted }).to.deep.equal({ whole: true, half: false });
    expect(half.depth).to.be.within(1, whole.depth - 1);
  });

  slow.it('ignores only fields that exist, since a renamed timer would multiply the states', async () => {
    const cluster = new CoreCluster({ nodes: IDS, make: await loadOpenCore(8) });
    cluster.timeOut('n1');
    cluster.deliverUntil('n1 is elected', () => cluster.leaders.length > 0);
    const text = inspect([cluster.core('n1'), cluster.queue('n1')], { depth: 5 });
    expect([...IGNORED_FIELDS].filter(name => !text.includes(` ${name}:`))).to.deep.equal([]);
  });

  it('counts states as equal if they differ only in the names of nodes', () => {
    const votes = (granter: string, denier: string) =>
      new Map([
        [granter, true],
        [denier, false],
      ]);
    const key = keyOf(votes('n1', 'n2'));
    expect(keyOf(votes('n2', 'n1'))).to.not.equal(key);
    expect(keyOf(votes('n2', 'n1'), [], ['n2', 'n1', 'n3'])).to.equal(key);
  });

  it('visits a state once in any order of its nodes, while its table grows', () => {
    const nodes = Array.from({ length: 16 }, (_, index) => ({ numbers: Array(6).fill(index + 1) }));
    const states = new StateSet(3);
    for (const a of nodes) for (const b of nodes) for (const c of nodes) states.add([a, b, c]);
    expect(states.size).to.equal((16 * 17 * 18) / 6);
  });

  it('prints bounds as it takes them, and rejects invalid ones', () => {
    for (const bounds of STAGE_SEARCHES)
      expect(parseBounds(formatBounds(bounds).split(' '))).to.deep.equal(bounds);
    for (const word of ['term=2', 'terms', 'terms=-1', 'toString=1'])
      expect(() => parseBounds([word])).to.throw(`invalid bound "${word}"`);
    expect(() => parseBounds(['stage=5'])).to.throw('choose 6, 7 or 8');
    expect(() => parseBounds(['stage=7', 'changes=1'])).to.throw('changes need stage 8');
  });
});
