import { expect } from 'chai';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { strictHeapFlags } from '../../../tools/shared/strict-heap.ts';
import { eventually, startCluster, waitUntilReady } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';

/**
 * Stands for work that no account knows of. The node holds 70 MiB. Each SIGUSR2 takes `burst` MiB more for a moment, and
 * prints how far V8's limit was raised before it.
 */
const scriptOf = (burst: number) => `
  import { getHeapStatistics } from 'node:v8';
  const take = mebibytes => Array.from({ length: 32 * mebibytes }, () => Array(4_096).fill(0));
  const limit = getHeapStatistics().heap_size_limit;
  globalThis.held = take(70);
  process.on('SIGHUP', () => { gc(); setTimeout(() => console.error('collected'), 50); });
  process.on('SIGUSR2', () => {
    const raised = (getHeapStatistics().heap_size_limit - limit) / 2 ** 20;
    console.error(take(${burst}).length + ' arrays, limit raised by ' + raised);
  });`;

const importOf = (script: string) => `--import=data:text/javascript,${encodeURIComponent(script)}`;

long.describe('a burst of work that exceeds a heap of 128 MiB', function () {
  this.timeout(60_000);
  let cluster: Cluster;

  const linesWith = (text: string) => cluster.node('n1').stderr.filter(line => line.includes(text));
  const signal = (name: string) => process.kill(cluster.node('n1').pid as number, name);

  async function start(burstMebibytes: number, flags: readonly string[]): Promise<void> {
    const nodeFlags = () => [...flags, '--expose-gc', importOf(scriptOf(burstMebibytes))];
    cluster = await startCluster({ nodes: 1, isDirect: true, nodeFlags });
    await waitUntilReady(cluster);
    signal('SIGHUP');
    await eventually('the node has seen a collection', () => linesWith('collected').length > 0);
  }

  afterEach(async () => {
    cluster.killAll();
    await cluster.stop();
  });

  it('causes a warning each time, and the node goes on with its former limit', async () => {
    await start(80, ['--max-old-space-size=128']);
    for (const count of [1, 2, 3]) {
      signal('SIGUSR2');
      await eventually(
        'the node warns',
        () => linesWith('has exceeded the heap of 128 MiB').length === count,
      );
      const reply = await LineClient.request(cluster.node('n1').address, { op: 'remove', key: '/a' });
      expect(reply).to.include({ ok: true });
    }
    expect(linesWith('limit raised by').map(line => line.split(' ').at(-1))).to.eql(['0', '0', '0']);
  });

  for (const [situation, burstMebibytes, flags] of [
    ['if it exceeds four times the limit', 600, ['--max-old-space-size=128']],
    ['if it was started with the strict heap of the memory tests', 80, strictHeapFlags(128)],
  ] as const)
    it(`still aborts the node ${situation}`, async () => {
      await start(burstMebibytes, flags);
      signal('SIGUSR2');
      await eventually('the node has aborted', () => cluster.node('n1').exit !== undefined, 50_000);
      expect(cluster.node('n1').exit).to.include({ signal: 'SIGABRT' });
    });
});
