import { execFileSync } from 'node:child_process';
import { expect } from 'chai';
import { simulateApplications } from '../../sim/applications/simulate.ts';
import { long } from '../shared/long.ts';

const SIMULATE = new URL('../../sim/applications/simulate.js', import.meta.url).href;

/** A seed with faults of nodes early in its run. */
const SEED = 7;

async function traceOf(seed: number, options: { duration?: number } = {}): Promise<string> {
  const lines: string[] = [];
  const { violation } = await simulateApplications(seed, { ...options, trace: line => lines.push(line) });
  expect(violation?.message).to.equal(undefined);
  return lines.join('\n');
}

/** seeds.test.ts runs the applications of many more seeds. */
describe('simulated applications', () => {
  it('a short run with faults keeps every promise, and recovers', async () => {
    expect(await traceOf(SEED, { duration: 2_000 })).to.include('is repaired');
  });

  long.it('equal seeds give identical traces, also in another process', async function () {
    this.timeout(300_000);
    const seeds = [1, 2, 3, 4];
    let traces = '';
    for (const seed of seeds) traces = `${await traceOf(seed)}\n${traces}`;
    // In the other order, so that no run can depend on what an earlier one left in the process.
    const script = `import { simulateApplications } from ${JSON.stringify(SIMULATE)};
      for (const seed of [${seeds.toReversed()}]) await simulateApplications(seed, { trace: console.log });`;
    const args = ['--input-type=module', '--eval', script];
    expect(execFileSync(process.execPath, args, { encoding: 'utf8' })).to.equal(traces);
  });
});
