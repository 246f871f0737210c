import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { expect } from 'chai';
import { tryKill } from '../../../../cli/program/child-command.ts';
import { advanceDuringChild, waitForFile } from '../../../shared/child-time.ts';
import { slow } from '../../../shared/long.ts';
import { isAlive, type ProgramRun } from '../../../shared/program.ts';
import { advance, simulated, simulation } from '../../../shared/simulated.ts';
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

/** A server with a worker. Each notes its signals in a file. The server exits once the file `done` exists. */
const SERVER_WITH_WORKER = `const { existsSync, writeFileSync } = require('node:fs');
const [, script, directory, name = 'server'] = process.argv;
process.chdir(directory);
const note = event => writeFileSync(name + '-' + event, '');
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => { note(signal); if (name === 'worker') { note('answered'); process.exit(); } });
process.on('SIGUSR2', () => note('answered'));
setInterval(() => ((name === 'server' && existsSync('done')) || !existsSync(script)) && process.exit(5), 20);
if (name === 'server') require('node:child_process').spawn(process.execPath, [script, directory, 'worker'], { stdio: 'ignore' });
writeFileSync(name + '-pid', String(process.pid));
note('started');`;

describe(
  'register --drain',
  simulated(() => {
    afterEach(() => cluster.write('done', ''));
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const notes = () => readdirSync(cluster.temporaryDirectory).filter(name => name.includes('-SIG'));

    /** Once a process has answered, it has also noted every stop signal that was sent before. */
    async function ask(name: string): Promise<void> {
      tryKill(Number(readFileSync(cluster.path(`${name}-pid`), 'utf8')), 'SIGUSR2');
      await waitForFile(cluster.path(`${name}-answered`));
    }

    async function start(drain = '5s') {
      const command = [
        process.execPath,
        cluster.write('server.cjs', SERVER_WITH_WORKER),
        cluster.temporaryDirectory,
      ];
      const wrapper = cluster.launch(
        'register',
        'web',
        'w1',
        'web-1:80',
        `--drain=${drain}`,
        '--',
        ...command,
      );
      for (const name of ['server', 'worker']) await waitForFile(cluster.path(`${name}-started`));
      return wrapper;
    }

    slow.it(
      'withdraws, waits, signals the command alone, and its descendants when it has exited',
      async () => {
        const wrapper = await start();
        const services = cluster.client().services('web');
        wrapper.kill('SIGTERM');
        await advanceDuringChild(2_000);
        wrapper.kill('SIGTERM');
        await advanceDuringChild(2_900);
        await ask('server');
        expect({ isCurrent: services.isCurrent, list: services.list(), notes: notes() }).to.deep.equal({
          isCurrent: true,
          list: [],
          notes: [],
        });
        await advanceDuringChild(300);
        await waitForFile(cluster.path('server-SIGTERM'));
        await ask('worker');
        expect(notes()).to.deep.equal(['server-SIGTERM']);
        cluster.write('done', '');
        expect(await wrapper.exit).to.deep.equal({ status: 5, signal: null });
        await waitForFile(cluster.path('worker-SIGTERM'));
      },
    );

    slow.it('a second SIGINT ends the wait', async () => {
      const wrapper = await start();
      for (let count = 0; count < 2; count += 1) {
        wrapper.kill('SIGINT');
        await advanceDuringChild(200);
      }
      await waitForFile(cluster.path('server-SIGINT'));
      cluster.write('done', '');
      await wrapper.exit;
      await waitForFile(cluster.path('worker-SIGINT'));
    });

    describe('with a helper that ignores its signal', () => {
      const WITH_HELPER = `cd "$1"; exec 2>/dev/null; (trap '' TERM INT; : > ready; exec sleep 600) & echo $! > helper
        trap ': > stopping' TERM INT; until [ -e ready ]; do sleep 0.02; done; : > started
        until [ -e done ]; do sleep 0.02; done; exit 5`;
      const helperPid = () => Number(readFileSync(cluster.path('helper'), 'utf8'));
      afterEach(() => tryKill(helperPid(), 'SIGKILL'));

      /** Resolves when the server has its signal. It exits once the file `done` exists. */
      async function startAndStop(flags: readonly string[]) {
        const command = ['sh', '-c', WITH_HELPER, 'sh', cluster.temporaryDirectory];
        const wrapper = cluster.launch('register', 'web', 'w1', 'web-1:80', ...flags, '--', ...command);
        await waitForFile(cluster.path('started'));
        wrapper.kill('SIGTERM');
        await advanceDuringChild(1_500);
        await waitForFile(cluster.path('stopping'));
        return wrapper;
      }

      /** Lets the server exit, and resolves with the seconds that the wrapper takes after that. */
      async function secondsUntilExit(wrapper: ProgramRun): Promise<number> {
        const exitedAt = simulation().timeline.now;
        cluster.write('done', '');
        expect(await wrapper.exit).to.deep.equal({ status: 5, signal: null });
        expect(isAlive(helperPid()), 'the helper is left alone').to.equal(true);
        return Math.round((simulation().timeline.now - exitedAt) / 1_000_000);
      }

      slow.it('waits for a server that takes 13 s, and then 5 s for the helper', async () => {
        const wrapper = await startAndStop(['--drain=1s']);
        await advanceDuringChild(13_000);
        expect(await secondsUntilExit(wrapper)).to.equal(5);
      });

      slow.it('a later SIGINT ends the wait for the helper', async () => {
        const wrapper = await startAndStop(['--drain=1s']);
        void advance(2_000).then(() => wrapper.kill('SIGINT'));
        expect(await secondsUntilExit(wrapper)).to.equal(2);
      });

      slow.it('without --drain, register does not wait for it', async () => {
        expect(await secondsUntilExit(await startAndStop([]))).to.equal(0);
      });
    });

    slow.it(
      'a command that exits during the wait ends it, and its descendants still get the signal',
      async () => {
        const wrapper = await start('60s');
        wrapper.kill('SIGTERM');
        await advanceDuringChild(200);
        const stoppedAt = simulation().timeline.now;
        cluster.write('done', '');
        expect(await wrapper.exit).to.deep.equal({ status: 5, signal: null });
        // Simulated time does not wait for the worker, so the 5 s for descendants may pass.
        expect((simulation().timeline.now - stoppedAt) / 1_000_000, 'seconds until the exit').to.be.below(6);
        await waitForFile(cluster.path('worker-SIGTERM'));
      },
    );
  }),
);
