import { expect } from 'chai';
import { runInProcess } from '../../shared/program.ts';

describe('the standard streams', () => {
  it('gain no listeners when a command runs repeatedly in one process', async () => {
    const countAfterRun = async () => {
      expect(await runInProcess(['serve', '--stage', 'x'])).to.include({ status: 2 });
      return [process.stdout, process.stderr].map(stream => stream.listenerCount('error'));
    };
    const counts = await countAfterRun();
    expect(await countAfterRun()).to.deep.equal(counts);
  });
});
