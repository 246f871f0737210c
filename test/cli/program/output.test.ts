import { expect } from 'chai';
import { unreachableAdvice } from '../../../cli/program/error-report.ts';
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

describe('the advice when no node is reachable', () => {
  it('names the commands that start a node or a cluster at the default address', () => {
    const advice = unreachableAdvice('127.0.0.1:7001');
    for (const command of ['raftline serve --temporary', 'raftline lab', 'npm start'])
      expect(advice).to.include(command);
  });

  it('is to use --temporary if serve has no options', async () => {
    const { status, err } = await runInProcess(['serve']);
    expect(status).to.equal(2);
    expect(err).to.include('use --temporary');
  });
});
