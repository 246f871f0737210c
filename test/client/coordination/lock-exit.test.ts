import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { long } from '../../shared/long.ts';
import { ProcessCluster } from '../../shared/process-cluster.ts';

/** A job that fails when its lock is lost. With the argument `close`, it then closes its client. */
const JOB = `
  import { once } from 'node:events';
  const { connect } = await import(${JSON.stringify(new URL('../../../client/client.js', import.meta.url).href)});
  const [address, ending] = process.argv.slice(1);
  const client = connect(address, { failFast: true });
  const lock = await client.lock(ending, { ttl: 5 });
  console.log('held');
  if (!lock.lost.aborted) await once(lock.lost, 'abort');
  await lock.release();
  if (ending === 'close') await client.close();
  console.log('released');
`;

long.describe('a job that loses its lock in an outage', () => {
  const nodes = ProcessCluster.withoutReset({ nodes: 1 });

  it('exits although the lock is not freed yet, whether or not it closes its client', async () => {
    const node = nodes.cluster.node('n1');
    const jobs = ['close', 'forget'].map(ending =>
      promisify(execFile)(process.execPath, ['--input-type=module', '-e', JOB, node.address, ending], {
        timeout: 50_000,
      }),
    );
    await Promise.all(jobs.map(({ child }) => child.stdout && once(child.stdout, 'data')));
    await node.kill();
    expect((await Promise.all(jobs)).map(({ stdout }) => stdout)).to.deep.equal(
      Array(2).fill('held\nreleased\n'),
    );
  });
});
