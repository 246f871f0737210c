import { spawnSync } from 'node:child_process';
import { expect } from 'chai';
import { long } from '../../shared/long.ts';

const HEAP_MODULE = new URL('../../../src/memory/heap.js', import.meta.url);

/** Prints, for a nearly full heap and then for a roomy one, whether V8 marks incrementally while garbage is produced. */
const MARKING_SCRIPT = `
  import { constants, PerformanceObserver } from 'node:perf_hooks';
  import { setImmediate } from 'node:timers/promises';
  import { PROCESS_HEAP } from ${JSON.stringify(HEAP_MODULE)};

  const kinds = [];
  new PerformanceObserver(list => kinds.push(...list.getEntries().map(({ detail }) => detail.kind)))
    .observe({ entryTypes: ['gc'] });
  PROCESS_HEAP.observe(() => {});
  const megabyte = () => Array.from({ length: 32 }, () => Array(4_096).fill(0));
  const live = Array.from({ length: 95 }, megabyte);

  async function marksIncrementally(collections) {
    kinds.length = 0;
    for (let index = 0; kinds.filter(kind => kind === constants.NODE_PERFORMANCE_GC_MAJOR).length < collections; index += 1) {
      live[index % live.length] = megabyte();
      await setImmediate();
    }
    return kinds.includes(constants.NODE_PERFORMANCE_GC_INCREMENTAL);
  }

  for (const megabytes of [95, 40]) {
    live.length = megabytes;
    await marksIncrementally(8); // those that filled the heap, and those before the node has heard of them
    console.log(await marksIncrementally(3));
  }`;

/** Measures a nearly full heap while V8 is marking, as its memory reducer may although the flag is off. */
const MEASURING_SCRIPT = `
  import { setImmediate } from 'node:timers/promises';
  import { setFlagsFromString } from 'node:v8';
  import { measureMemory } from 'node:vm';
  import { PROCESS_HEAP } from ${JSON.stringify(HEAP_MODULE)};

  globalThis.live = Array.from({ length: 1_000 }, () => Array.from({ length: 2_600 }, (_, index) => ({ index })));
  PROCESS_HEAP.exceedsNow(0);
  setFlagsFromString('--incremental-marking');
  measureMemory({ execution: 'eager' });
  await setImmediate();
  setFlagsFromString('--no-incremental-marking');
  PROCESS_HEAP.measure(bytes => {
    console.log(bytes > 100_000_000);
    process.exit();
  });
  setTimeout(() => {}, 5_000);`;

/** Prints whether the debugger of a well-filled heap has the source of generated code, before and after it is collected. */
const SOURCE_SCRIPT = `
  import { Session } from 'node:inspector';
  import { PROCESS_HEAP } from ${JSON.stringify(HEAP_MODULE)};

  let session, scriptId;
  const { connect } = Session.prototype;
  Session.prototype.connect = function () {
    session = this;
    connect.call(this);
  };
  const printWhetherKept = () => session.post('Debugger.getScriptSource', { scriptId }, error => console.log(!error));

  globalThis.live = Array.from({ length: 32 * 70 }, () => Array(4_096).fill(0));
  PROCESS_HEAP.exceedsNow(0);
  session.once('Debugger.scriptParsed', ({ params }) => ({ scriptId } = params));
  (() => void new Function('return 1'))();
  printWhetherKept();
  PROCESS_HEAP.exceedsNow(0);
  printWhetherKept();`;

/** Prints whether a well-filled heap enables the debugger. */
const DEBUGGER_SCRIPT = `
  import { Session } from 'node:inspector';
  import { PROCESS_HEAP } from ${JSON.stringify(HEAP_MODULE)};

  let isEnabled = false;
  Session.prototype.post = () => (isEnabled = true);
  globalThis.live = Array.from({ length: 32 * 70 }, () => Array(4_096).fill(0));
  PROCESS_HEAP.exceedsNow(0);
  console.log(isEnabled);`;

/** Exceeds the heap with data in a local variable, and prints whether that data outlives its function. */
const OVERRUN_SCRIPT = `
  import { PROCESS_HEAP } from ${JSON.stringify(HEAP_MODULE)};

  globalThis.live = Array.from({ length: 32 * 70 }, () => Array(4_096).fill(0));
  PROCESS_HEAP.exceedsNow(0);
  (() => {
    const burst = [];
    while (burst.length < 32 * 120) burst.push(Array(4_096).fill(0));
  })();
  PROCESS_HEAP.exceedsNow(0);
  setImmediate(() => console.log(PROCESS_HEAP.exceedsNow(100_000_000)));`;

long.describe('garbage collection in a heap of 128 MiB', function () {
  this.timeout(60_000);

  function linesOf(script: string, ...flags: string[]): string[] {
    const options = [...flags, '--max-old-space-size=128', '--input-type=module', '-e', script];
    const { status, stdout, stderr } = spawnSync(process.execPath, options, {
      encoding: 'utf8',
      timeout: 50_000,
    });
    expect(status, stderr).to.equal(0);
    return stdout.trim().split('\n');
  }

  it('the debugger that tolerates overruns keeps no source of collected code', () => {
    expect(linesOf(SOURCE_SCRIPT)).to.eql(['true', 'false']);
  });

  it('the debugger keeps no variables of the work that overran the heap', () => {
    expect(linesOf(OVERRUN_SCRIPT)).to.eql(['false']);
  });

  it('a well-filled heap enables the debugger, unless Node.js is to write a heap snapshot at the limit', () => {
    expect(linesOf(DEBUGGER_SCRIPT)).to.eql(['true']);
    expect(linesOf(DEBUGGER_SCRIPT, '--heapsnapshot-near-heap-limit=1')).to.eql(['false']);
  });

  it('marking is incremental, except while the live objects are near the limit', () => {
    expect(linesOf(MARKING_SCRIPT)).to.eql(['false', 'true']);
  });

  it('a measurement near the limit ends, even if a collection had already begun', () => {
    expect(linesOf(MEASURING_SCRIPT)).to.eql(['true']);
  });

  it('a process that was started without incremental marking never gets it', () => {
    expect(linesOf(MARKING_SCRIPT, '--no-incremental-marking')).to.eql(['false', 'false']);
  });
});
