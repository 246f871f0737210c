import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { makeCertificates } from '../../../cli/commands/access/certificates.ts';
import { DataDirectory } from '../../../server/disk/data-directory.ts';
import { REAL_FILE_SYSTEM } from '../../../server/disk/file-system.ts';
import { openJournal } from '../../../server/disk/journal-open.ts';
import { systemClock } from '../../../src/ports/system-clock.ts';
import { NEW_CLUSTER_OFFSET } from '../../../src/wire/limits.ts';
import { corruptByte } from '../../server/disk/snapshot-helpers.ts';
import { long } from '../../shared/long.ts';
import { runInProcess } from '../../shared/program.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

/**
 * Runs a command, and aborts it at its file operation number `step`, counting renames and removals. Like a killed
 * process, it changes no file after that. Resolves with false if the command has fewer steps.
 */
async function interruptAt(step: number, command: () => Promise<unknown>): Promise<boolean> {
  let steps = 0;
  const methods = [
    [REAL_FILE_SYSTEM, 'rename'],
    [REAL_FILE_SYSTEM, 'remove'],
    [fs, 'renameSync'],
    [fs, 'rmSync'],
  ] as const;
  const undo = methods.map(([owner, name]) => {
    const original = Reflect.get(owner, name) as (...args: unknown[]) => unknown;
    Reflect.set(owner, name, (...args: unknown[]) => {
      steps += 1;
      if (steps >= step) throw Object.assign(new Error('interrupted'), { code: 'EIO', syscall: name });
      return original(...args);
    });
    return () => Reflect.set(owner, name, original);
  });
  syncBuiltinESMExports();
  try {
    await command();
  } catch (error) {
    if (steps < step) throw error;
  } finally {
    for (const restoreMethod of undo) restoreMethod();
    syncBuiltinESMExports();
  }
  return steps >= step;
}

/** Opens a data directory as a node does. Resolves with the revision of its snapshot, or with why it cannot start. */
async function openAsNode(data: string): Promise<number | string> {
  try {
    const { storage, state } = await openJournal(data, { node: 'n1' }, { clock: systemClock });
    await storage.close();
    return state.rev;
  } catch (error) {
    return (error as Error).message;
  }
}

describe(
  'a command that is interrupted between two file renames',
  simulated(() => {
    let directory: string;
    let backup: string;
    let cluster: TestCluster;

    before(async () => {
      directory = fs.mkdtempSync(join(tmpdir(), 'raftline-test-'));
      backup = join(directory, 'backup.ndjson');
      cluster = await TestCluster.of('n1');
      for (const key of ['/a', '/b', '/c']) await cluster.set('n1', key, 'value');
      expect(await runInProcess(['backup', backup, '--address', cluster.address('n1')])).to.include({
        status: 0,
      });
      await cluster.stop('n1');
    });
    after(async () => {
      await cluster.close();
      fs.rmSync(directory, { recursive: true });
    });

    const newPath = () => join(fs.mkdtempSync(join(directory, 'case-')), 'data');
    const restore = (data: string, nodes = 'n1=127.0.0.1:1') =>
      runInProcess(['restore', backup, '--data', data, '--id', 'n1', '--nodes', nodes]);

    long.it(
      'an interrupted restore succeeds when rerun, and until then no node starts on the partial data',
      async () => {
        let step = 1;
        for (
          let data = newPath();
          await interruptAt(step, () => restore(data));
          data = newPath(), step += 1
        ) {
          if (fs.existsSync(join(data, 'restoring')) && !fs.existsSync(join(data, 'node.json')))
            expect(await openAsNode(data), `step ${step}`).to.include('run raftline restore again');
          expect(await restore(data), `step ${step}`).to.include({ status: 0, err: '' });
          expect(await openAsNode(data), `step ${step}`).to.equal(NEW_CLUSTER_OFFSET + 3);
        }
        expect(step).to.be.above(7);
      },
    );

    /** A directory in which a restore has done everything but remove its staging directory. */
    async function almostRestored(): Promise<string> {
      const data = newPath();
      await restore(data);
      fs.mkdirSync(join(data, 'restoring'));
      return data;
    }

    long.it(
      'restore succeeds when rerun after an interruption during the cleanup of an earlier attempt',
      async () => {
        for (let step = 1; ; step += 1) {
          const data = await almostRestored();
          if (!(await interruptAt(step, () => restore(data)))) break;
          expect(await restore(data), `step ${step}`).to.include({ status: 0, err: '' });
          expect(await openAsNode(data), `step ${step}`).to.equal(NEW_CLUSTER_OFFSET + 3);
        }
      },
    );

    it('rerunning an interrupted restore is rejected once a node has opened the data directory', async () => {
      const data = await almostRestored();
      expect(await openAsNode(data)).to.equal(NEW_CLUSTER_OFFSET + 3);
      expect((await restore(data)).err).to.include('is not empty');
      fs.rmSync(join(data, 'node.json'));
      expect((await restore(data)).err).to.include('is not empty');
    });

    const copyOfNode = (data: string) => fs.cpSync(cluster.node('n1').directory, data, { recursive: true });
    const faults: Readonly<Record<string, (data: string) => unknown>> = {
      'a lost quorum': data => restore(data, 'n1=127.0.0.1:1,n2=127.0.0.1:2'),
      'a lost node.json': data => {
        copyOfNode(data);
        fs.rmSync(join(data, 'node.json'));
      },
      'a split brain': data => {
        copyOfNode(data);
        new DataDirectory(REAL_FILE_SYSTEM, data).updateIdentity({
          fencedBy: { id: 'n2', address: '127.0.0.1:2' },
        });
      },
      'a corrupt log': data => {
        copyOfNode(data);
        const segment = join(data, 'log', fs.readdirSync(join(data, 'log'))[0] ?? '');
        corruptByte(segment, fs.readFileSync(segment).indexOf('"/b"'));
      },
    };
    for (const [fault, prepare] of Object.entries(faults)) {
      long.it(`recover after ${fault} completes when it is run again`, async () => {
        for (let step = 1; ; step += 1) {
          const data = newPath();
          await prepare(data);
          const recover = () => runInProcess(['recover', '--data', data, '--survivor', '--yes']);
          if (!(await interruptAt(step, recover))) return void expect(step).to.be.above(4);
          if (step > 1)
            expect(await openAsNode(data), `step ${step}`).to.include('run raftline recover again');
          expect((await recover()).out, `step ${step}`).to.include('n1 is the only member of cluster');
          expect(await openAsNode(data), `step ${step}`).to.be.above(NEW_CLUSTER_OFFSET);
          const isKept = fs.existsSync(join(data, 'log', '0000000000000001.ndjson.damaged'));
          expect(isKept, `step ${step}`).to.equal(fault === 'a corrupt log');
        }
      });
    }

    long.it('rerunning an interrupted certs command creates a complete set of files', async () => {
      const options = { nodes: [{ id: 'n1', address: '127.0.0.1:1' }], days: 1 };
      for (let step = 1; ; step += 1) {
        const path = newPath();
        if (!(await interruptAt(step, () => makeCertificates(path, options))))
          return void expect(step).to.equal(7);
        await makeCertificates(path, options);
        const expected = ['admin', 'ca', 'n1'].flatMap(name => [`${name}.crt`, `${name}.key`]);
        expect(fs.readdirSync(path).sort(), `step ${step}`).to.deep.equal(expected);
      }
    });
  }),
);
