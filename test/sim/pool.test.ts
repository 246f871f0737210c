import { expect } from 'chai';
import { TaskWorker } from '../../sim/runner/pool.ts';
import { slow } from '../shared/long.ts';

describe('a worker of the simulator', () => {
  slow.it('rejects its task when its thread ends, so that a search does not go on', async () => {
    const worker = new TaskWorker(new URL('data:text/javascript,setInterval(() => {}, 1_000)'));
    const outcome = worker.run({ kind: 'seed', seed: 1 }).catch(({ message }: Error) => message);
    await worker.terminate();
    expect(await outcome).to.equal('{"kind":"seed","seed":1}: its thread has ended');
  });
});
