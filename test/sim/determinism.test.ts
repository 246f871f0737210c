import { execFileSync } from 'node:child_process';
import { expect } from 'chai';
import { simulate } from '../../sim/world/simulate.ts';
import { long } from '../shared/long.ts';

const SIMULATE = new URL('../../sim/world/simulate.ts', import.meta.url).href;

/** Milliseconds of fault injection. */
const duration = 1_000;

function traceOf(seed: number): string {
  const lines: string[] = [];
  simulate(seed, { duration, trace: line => lines.push(line) });
  return lines.join('\n');
}

describe('determinism of the simulator', () => {
  long.it('equal seeds give identical traces, also in another process', () => {
    const first = traceOf(7);
    expect(first.length).to.be.greaterThan(10_000);
    expect(traceOf(8) === first).to.equal(false);
    expect(traceOf(7) === first).to.equal(true);
    const script = `import { simulate } from ${JSON.stringify(SIMULATE)};
      const lines = [];
      simulate(7, { duration: ${duration}, trace: line => lines.push(line) });
      process.stdout.write(lines.join('\\n'));`;
    const args = ['--input-type=module', '--eval', script];
    const childOutput = execFileSync(process.execPath, args, { encoding: 'utf8', maxBuffer: 2 ** 28 });
    // A pipe cannot carry the lone surrogates of some generated requests.
    expect(childOutput === first.toWellFormed()).to.equal(true);
  });

  it('a simulation never uses the real clock, timers or random numbers', () => {
    const names = ['setTimeout', 'setInterval', 'setImmediate', 'queueMicrotask'] as const;
    const forbidden = (name: string) => () => {
      throw new Error(`${name} was called`);
    };
    const originals = names.map(name => globalThis[name]);
    const { random } = Math;
    const { now } = Date;
    const performanceNow = performance.now;
    try {
      for (const name of names) Object.assign(globalThis, { [name]: forbidden(name) });
      Math.random = forbidden('Math.random');
      Date.now = forbidden('Date.now');
      performance.now = forbidden('performance.now');
      expect(simulate(3, { duration }).violation?.message).to.equal(undefined);
    } finally {
      for (const [index, name] of names.entries()) Object.assign(globalThis, { [name]: originals[index] });
      Math.random = random;
      Date.now = now;
      performance.now = performanceNow;
    }
  });
});
