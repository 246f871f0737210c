import { execFileSync } from 'node:child_process';
import { expect } from 'chai';
import { simulateApplications, simulateRecovery } from '../../sim/applications/simulate.ts';
import { importCopy } from '../../sim/mutants/loader.ts';
import { patchedSources } from '../../sim/mutants/variants.ts';
import { full, long, sampleSeeds, slow } from '../shared/long.ts';

const SIMULATE = new URL('../../sim/applications/simulate.ts', import.meta.url).href;

/** A view that does not wait for its feeds to agree after one of them has been read. */
const MIXING_VIEW = {
  file: 'client/views/view.ts',
  find: 'const isWhole = reachedRev >= this.#dueRev &&',
  replace: 'const isWhole = reachedRev >= 0 &&',
};

async function traceOf(seed: number, options: { duration?: number } = {}): Promise<string> {
  const lines: string[] = [];
  const { violation } = await simulateApplications(seed, { ...options, trace: line => lines.push(line) });
  expect(violation?.message).to.equal(undefined);
  return lines.join('\n');
}

/** seeds.test.ts runs the applications of many more seeds. */
describe('simulated applications', () => {
  slow.it('a short run with faults keeps every promise, and recovers', async () => {
    // Which seeds have a fault of a node this early changes with every change of timing.
    let trace = '';
    for (let seed = 1; seed <= 30 && !trace.includes('is repaired'); seed += 1)
      trace = await traceOf(seed, { duration: 2_000 });
    expect(trace).to.include('is repaired');
  });

  long.it('applications recover from a late password, with the same trace each time', async () => {
    const traces: string[][] = [[], []];
    for (const lines of traces) {
      const { violation, counts } = await simulateRecovery(2, { trace: line => lines.push(line) });
      expect({ violation, faults: counts.get('late password') }).to.deep.equal({
        violation: undefined,
        faults: 1,
      });
    }
    expect(traces[1]).to.deep.equal(traces[0]);
  });

  full.it('a view that mixes revisions is caught', async function () {
    this.timeout(600_000);
    const variant = await importCopy<{ simulateApplications: typeof simulateApplications }>(
      'sim/applications/simulate.ts',
      patchedSources([MIXING_VIEW]),
    );
    let violation: Error | undefined;
    for (let seed = 1; seed <= 100 && violation === undefined; seed += 1)
      ({ violation } = await variant.simulateApplications(seed));
    expect(violation?.message).to.include('no view mixes revisions');
  });

  long.it('equal seeds give identical traces, also in another process', async function () {
    this.timeout(300_000);
    const seeds = sampleSeeds(1, 4, 2);
    let traces = '';
    for (const seed of seeds) traces = `${await traceOf(seed)}\n${traces}`;
    // In the other order, so that no run can depend on what an earlier one left in the process.
    const script = `import { simulateApplications } from ${JSON.stringify(SIMULATE)};
      for (const seed of [${seeds.toReversed()}]) await simulateApplications(seed, { trace: console.log });`;
    const args = ['--input-type=module', '--eval', script];
    expect(execFileSync(process.execPath, args, { encoding: 'utf8' })).to.equal(traces);
  });
});
