import { existsSync, readFileSync } from 'node:fs';
import { expect } from 'chai';
import { tryKill } from '../../../../cli/program/child-command.ts';
import { advanceDuringChild, waitForFile } from '../../../shared/child-time.ts';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

/** Creates the file `answered` after SIGUSR1. Once it has been sent SIGTERM, it can no longer do that. */
const SERVER = `cd "$1"; trap ': > answered' USR1; echo $$ > pid; : > started; while :; do sleep 0.02; done`;

describe(
  'register with a command, after SIGTERM',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    /** Stops the wrapper of a server, and lets `waitMs` pass while the node holds its reply. */
    async function stopWithHeldReply(waitMs: number, signals = 1) {
      const command = ['sh', '-c', SERVER, 'sh', cluster.temporaryDirectory];
      const wrapper = cluster.launch('register', 'web', 'w1', 'web-1:80', '--ttl=600', '--', ...command);
      await waitForFile(cluster.path('started'));
      cluster.node('n1').pause();
      for (let count = 0; count < signals; count += 1) wrapper.kill('SIGTERM');
      await advanceDuringChild(waitMs);
      tryKill(Number(readFileSync(cluster.path('pid'), 'utf8')), 'SIGUSR1');
      await waitForFile(cluster.path('answered'), wrapper.exit);
      expect(existsSync(cluster.path('answered')), 'the server runs while it is listed').to.equal(true);
      return wrapper;
    }

    slow.it('signals the command only when the node has withdrawn the instance', async () => {
      const wrapper = await stopWithHeldReply(100);
      cluster.node('n1').resume();
      await advanceDuringChild(500);
      expect(await wrapper.exit).to.deep.equal({ status: 143, signal: null });
      expect(await cluster.run('services', 'web')).to.include({ status: 1, out: '' });
    });

    slow.it(
      'signals the command after a second if no node replies, and not earlier for a second SIGTERM',
      async () => {
        const wrapper = await stopWithHeldReply(900, 2);
        await advanceDuringChild(200);
        expect(await wrapper.exit).to.deep.equal({ status: 143, signal: null });
      },
    );
  }),
);
