import { expect } from 'chai';
import { WARNING_NAME } from '../../../client/errors.ts';
import { long } from '../../shared/long.ts';
import { raftline } from '../../shared/program.ts';

long.describe('process warnings in the CLI', function () {
  this.timeout(120_000);
  const script = `process.once('beforeExit', () => {
    process.emitWarning('from the library', '${WARNING_NAME}');
    process.emitWarning('from elsewhere');
  })`;
  const env = { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(script)}` };

  for (const command of ['get', 'serve'])
    it(`${command} prints those of the library in its own form, and leaves the others to Node.js`, async () => {
      const { err } = await raftline([command, '--help'], { env });
      expect(err).to.match(/^raftline: warning: from the library\n\(node:\d+\) Warning: from elsewhere\n/);
    });

  it('--disable-warning silences those of the library', async () => {
    const NODE_OPTIONS = `${env.NODE_OPTIONS} --disable-warning=${WARNING_NAME}`;
    const { err } = await raftline(['get', '--help'], { env: { NODE_OPTIONS } });
    expect(err).to.match(/^\(node:\d+\) Warning: from elsewhere\n/);
  });
});
