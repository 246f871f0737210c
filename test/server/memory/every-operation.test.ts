/**
 * Tries to fill a small real heap with every operation and every etcd method (see docs/design/memory.md). Some loads
 * are extreme bursts, so the node has the margin of the recommended heap.
 *
 * Every load, which is an operation at one size, is repeated on a node that other loads have filled. Filling a node of
 * its own takes a load many seconds, and so does running at the very limit. `SEED` chooses which loads do that: `ALONE`,
 * `PAIRS` and `AT_LIMIT` say how many, or `all`. `HEAP_MIB` sets the heap.
 */
import { expect } from 'chai';
import { Rng } from '../../../sim/core/rng.ts';
import { full, long } from '../../shared/long.ts';
import { flagsWithMargin } from '../../shared/recommended-heap.ts';
import { allLoads, describeLoad, type Load, repeatWhileGrowing, sendOnce } from './workloads/load.ts';
import { HEAP_MIB, ProbedNode, TIMEOUT_MS } from './workloads/probed-node.ts';
import { isRefusal, type Result } from './workloads/senders.ts';

const { SEED = 1, ALONE = 1, PAIRS = 1, AT_LIMIT = 6 } = process.env;
/** A garbage collection costs more than a round of requests that retain nothing, so these share one. */
const LOADS_PER_MEASUREMENT = 6;

const harmless = allLoads().filter(({ retains }) => retains === 'nothing');
const retaining = allLoads().filter(({ retains }) => retains !== 'nothing');

/** A workload that only gets errors would test nothing. */
function expectValid(load: Load, results: ReadonlySet<Result>): void {
  const message = `${describeLoad(load)} succeeds: ${[...results][0]}`;
  expect(results.has('ok'), message).to.equal(!load.workload.alwaysFails);
}

function groupsOf(loads: readonly Load[]): Load[][] {
  return Array.from({ length: Math.ceil(loads.length / LOADS_PER_MEASUREMENT) }, (_, index) =>
    loads.slice(index * LOADS_PER_MEASUREMENT, (index + 1) * LOADS_PER_MEASUREMENT),
  );
}

/** Repeats a few loads at a time, and returns the results of each. */
async function repeatEach(node: ProbedNode, loads: readonly Load[]): Promise<Map<Load, ReadonlySet<Result>>> {
  const results = new Map<Load, ReadonlySet<Result>>();
  for (const group of groupsOf(loads)) {
    for (const [load, own] of await repeatWhileGrowing(node, group, 'in turn')) results.set(load, own);
    node.closeConnections();
  }
  return results;
}

/** A snapshot at the peak is the harder one to install, and a log without one is the harder one to replay. */
async function expectSurvival(node: ProbedNode, installsFirst: boolean): Promise<void> {
  if (installsFirst) await node.installSnapshot();
  await node.removeAll();
  await node.restart();
  if (!installsFirst) await node.installSnapshot();
}

// The tests share a node, on which whatever the loads retain adds up.
full.describe('the operations that declare to retain nothing', function () {
  this.timeout(3 * TIMEOUT_MS);
  const node = new ProbedNode();

  before(() => node.start({ heapFlags: flagsWithMargin(HEAP_MIB) }));
  after(() => node.stop());

  for (const group of groupsOf(harmless))
    it(`these never fill the memory: ${group.map(describeLoad).join(', ')}`, async () => {
      for (const [load, results] of await repeatEach(node, group)) {
        expectValid(load, results);
        expect([...results].filter(isRefusal), describeLoad(load)).to.eql([]);
      }
    });

  it('after all of them, the node accepts data and survives a restart', async () => {
    await node.readAllAsJson();
    await node.accept({ op: 'set', key: '/more', value: '' });
    await expectSurvival(node, false);
  });
});

long.describe('every operation on a small heap', function () {
  this.timeout(AT_LIMIT === 'all' ? 0 : 3 * TIMEOUT_MS);
  const rng = new Rng(Number(SEED));
  let node: ProbedNode;

  beforeEach(async () => {
    node = new ProbedNode();
    await node.start({ heapFlags: flagsWithMargin(HEAP_MIB) });
  });
  afterEach(() => node.stop());

  it('a node that is full of data rejects every operation that adds more, until keys are removed', async () => {
    for (const load of retaining) expectValid(load, await sendOnce(node, load));
    await node.fillWithData();
    const adding = retaining.filter(({ retains }) => retains === 'data');
    for (const [load, results] of await repeatEach(node, adding))
      expect([...results].some(isRefusal), `${describeLoad(load)} is rejected`).to.equal(true);
    await node.removeAddedKeys();
  });

  const choose = <T>(items: readonly T[], count: string | number) =>
    count === 'all' ? items : rng.shuffled(items).slice(0, Number(count));
  const atLimit = [choose(retaining, AT_LIMIT), choose(harmless, AT_LIMIT)];

  full.it('a node that is full of data and metadata survives further operations', async () => {
    await node.fillWithData();
    await node.fillWithMetadata();
    for (const each of atLimit) await repeatEach(node, each);
    await expectSurvival(node, true);
  });

  const singles = retaining.map(load => [load]);
  const pairs = retaining.flatMap((load, index) =>
    [...retaining.slice(index + 1), ...harmless].map(other => [load, other]),
  );

  for (const chosen of [...choose(singles, ALONE), ...choose(pairs, PAIRS)]) {
    const installsFirst = rng.chance(0.5);
    full.it(
      `a node survives as many as it accepts of: ${chosen.map(describeLoad).join(', with ')}`,
      async () => {
        await repeatWhileGrowing(node, chosen, 'together');
        await expectSurvival(node, installsFirst);
      },
    );
  }
});
