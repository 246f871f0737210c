/**
 * Runs operations against a large prefix on a small real heap, for each kind of data under each policy setting (see
 * docs/design/memory.md). `every-operation.test.ts` varies the request; this test varies what the request meets.
 *
 * A situation takes many seconds, so by default only those run that have failed before. `SITUATIONS` says how many
 * others `SEED` chooses, and `LOADS` how many loads of the operation table run in each. Either may be `all`.
 */

import { expect } from 'chai';
import { OUTLINE_NAME } from '../../../config/document/outline.ts';
import { Rng } from '../../../sim/core/rng.ts';
import { full } from '../../shared/long.ts';
import { allLoads, describeLoad, sendOnce } from './workloads/load.ts';
import { ProbedNode, TIMEOUT_MS } from './workloads/probed-node.ts';
import { isRefusal } from './workloads/senders.ts';
import {
  allSituations,
  DATA_KINDS,
  DATA_PREFIX,
  POLICIES,
  PREFIX,
  REQUIRED_KEY,
  type Situation,
  writesOf,
} from './workloads/situations.ts';

const { SEED = 1, SITUATIONS = 0, LOADS = 3 } = process.env;

/** The last key that the data of any situation can have. */
const END_OF_DATA = `${DATA_PREFIX}\u{10ffff}`;

/** Requests whose work grows with the data of the prefix. They add no data, so a full node must answer them too. */
const READS_AND_REMOVALS = [
  { op: 'validate', prefix: PREFIX, after: END_OF_DATA },
  { op: 'remove', key: REQUIRED_KEY },
  { op: 'txn', dryRun: true, then: [{ op: 'remove', prefix: DATA_PREFIX }] },
];

full.describe('a large prefix on a small heap', function () {
  this.timeout(LOADS === 'all' ? 0 : 3 * TIMEOUT_MS);
  const rng = new Rng(Number(SEED));
  const choose = <T>(items: readonly T[], count: string | number) =>
    count === 'all' ? items : rng.shuffled(items).slice(0, Number(count));
  const loads = allLoads();
  let node: ProbedNode;

  beforeEach(async () => {
    node = new ProbedNode();
    await node.start({ largeValues: 0 });
  });
  afterEach(() => node.stop());

  /** A policy may reject a request, but nothing else may. */
  async function expectVerdict(request: object): Promise<void> {
    const { error } = await node.send(request);
    if (error !== undefined) expect(error, error.message).to.have.property('rule');
  }

  /** The cases that always run, followed by a sample of all. */
  const casesOf = <T>(always: T, all: readonly T[]) =>
    SITUATIONS === 'all' ? all : [always, ...choose(all, SITUATIONS)];

  for (const situation of casesOf<Situation>(
    { data: 'small nested keys', policy: 'a required key' },
    allSituations(),
  )) {
    const chosenLoads = choose(loads, LOADS);
    it(`a node survives ${situation.data} under a policy with ${situation.policy}`, async () => {
      await node.acceptAll([{ op: 'set', key: REQUIRED_KEY, value: 'shop' }, ...writesOf(situation.data)]);
      await node.accept({ op: 'set-policy', prefix: PREFIX, ...POLICIES[situation.policy] });

      await expectVerdict({ op: 'set', key: PREFIX + OUTLINE_NAME, value: '{"data":"object"}' });
      await node.accept({ op: 'set', key: '/unrelated', value: '' });
      for (const load of chosenLoads)
        expect([...(await sendOnce(node, load))].filter(isRefusal), describeLoad(load)).to.eql([]);
      node.closeConnections();

      await node.fillWithData('/unrelated/');
      for (const request of READS_AND_REMOVALS) await expectVerdict(request);
      await node.removeAll();
    });
  }

  it('a learner has room for the snapshot of a store that is full of long non-Latin keys', async () => {
    await node.fillWithLongKeys();
    await node.installSnapshot();
    await node.expectLearnerHasRoom();
  });

  for (const data of choose(DATA_KINDS, SITUATIONS))
    it(`a learner has room for the snapshot of a full store with ${data}`, async () => {
      await node.acceptAll(writesOf(data));
      await node.fillWithData();
      await node.installSnapshot();
      await node.expectLearnerHasRoom();
    });
});
