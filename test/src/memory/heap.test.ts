import { spawnSync } from 'node:child_process';
import { expect } from 'chai';
import { long } from '../../shared/long.ts';

const HEAP_MODULE = new URL('../../../src/memory/heap.js', import.meta.url);

/** Prints, for a nearly full heap and then for a roomy one, whether V8 marks incrementally while garbage is produced. */
const SCRIPT = `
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

long.describe('garbage collection in a heap of 128 MiB', function () {
  this.timeout(60_000);

  function incrementalPhasesWith(...flags: string[]): string[] {
    const options = [...flags, '--max-old-space-size=128', '--input-type=module', '-e', SCRIPT];
    const { status, stdout, stderr } = spawnSync(process.execPath, options, {
      encoding: 'utf8',
      timeout: 50_000,
    });
    expect(status, stderr).to.equal(0);
    return stdout.trim().split('\n');
  }

  it('marking is incremental, except while the live objects are near the limit', () => {
    expect(incrementalPhasesWith()).to.eql(['false', 'true']);
  });

  it('a process that was started without incremental marking never gets it', () => {
    expect(incrementalPhasesWith('--no-incremental-marking')).to.eql(['false', 'false']);
  });
});
