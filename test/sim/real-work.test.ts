import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFile as readFileWithCallback, stat } from 'node:fs';
import { open, readFile } from 'node:fs/promises';
import { promisify } from 'node:util';
import { expect } from 'chai';
import type { Timer } from '../../src/ports/clock.ts';
import { advance, now, simulated, simulation } from '../shared/simulated.ts';

const FILE = import.meta.filename;
const WORK: Readonly<Record<string, () => Promise<unknown>>> = {
  'a promised read': () => readFile(FILE),
  'a read with a callback': () => promisify(readFileWithCallback)(FILE),
  'a read that fails': () => readFile(`${FILE}.missing`).catch(() => {}),
  'a call with invalid arguments': async () => expect(() => stat('\0', () => {})).to.throw(),
  'the use of a file handle': async () => {
    const handle = await open(FILE);
    await handle.readFile();
    await handle.close();
  },
  'a child process': () => once(execFile(process.execPath, ['--version']), 'exit'),
  'the start of a missing program': () => promisify(execFile)(`${FILE}.missing`).catch(() => {}),
};

describe(
  'simulated time, even if Node.js lists no active resources',
  simulated(() => {
    const { getActiveResourcesInfo } = process;
    let ticker: Timer;

    before(() => {
      process.getActiveResourcesInfo = () => [];
      ticker = simulation().main.clock.every(1, () => {});
    });
    after(() => {
      process.getActiveResourcesInfo = getActiveResourcesInfo;
      ticker.stop();
    });

    for (const [name, work] of Object.entries(WORK))
      it(`stands still during ${name}, and then goes on`, async () => {
        const startedAt = now();
        await work();
        expect(now()).to.equal(startedAt);
        await advance(5);
      });
  }),
);
