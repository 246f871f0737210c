/*
 * Mocha loads this before the tests (.mocharc.cjs). It fails a test file that leaves a real timer, a server, a thread,
 * a child process or a simulation behind, as after a timeout. It ends them too, since they would disturb the files that
 * run next. It also fails a file that uses a real timer or socket during a simulation, since simulated time races past it.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { setRoom } from '../../src/ports/room.ts';
import { type Origin, ResourceTracker } from './resource-tracker.ts';

/**
 * How long what is left may take to end by itself. Timers fire in the order in which they are due, so a shorter timer is
 * never reported, however busy the machine is.
 */
const GRACE_MS = 1_000;
const POLL_INTERVAL_MS = 10;
/** Files are real in a simulation too. A socket locks a directory, and a timer paces the closing of removed files. */
const FILE_SYSTEM_FRAME = /\/server\/disk\/(data-directory|file-system)\.ts/;
/** That timer serves the whole process, so it can run on through several files. It ends once the last file is closed. */
const FILE_CLOSING_FRAME = /\/server\/disk\/file-system\.ts/;

const ADVICE =
  'Stop what a test starts. In a simulation, use advance() and currentPlatform() for time and sockets.';

let currentFile: string | undefined;
let isSimulating = (): boolean => false;
const startedInSimulation: Origin[] = [];

const tracker = new ResourceTracker(origin => {
  const hasOwnEventLoop = origin.kind === 'child process' || origin.kind === 'thread';
  if (!hasOwnEventLoop && isSimulating()) startedInSimulation.push(origin);
  return currentFile;
});

// Imported only now, because the system clock keeps the timer functions that it finds.
const { currentPlatform, replacePlatform } = await import('../../client/connection/platform.ts');
const realPlatform = currentPlatform();
isSimulating = () => currentPlatform() !== realPlatform;

function describeOrigin({ kind, frames }: Origin, finding: string): string {
  return [`a real ${kind} ${finding}`, ...frames].join('\n      ');
}

/** Waits for the resources of a file to end, and returns those that do not. */
async function leftBehind(isOwner: (file: string | undefined) => boolean): Promise<Origin[]> {
  const startedAt = performance.now();
  for (let polledAt = startedAt; ;) {
    const open = tracker.open(isOwner).filter(({ frames }) => !FILE_CLOSING_FRAME.test(frames.join()));
    if (open.length === 0 || polledAt - startedAt > GRACE_MS) return open;
    polledAt = performance.now();
    await sleep(POLL_INTERVAL_MS);
  }
}

async function check(isOwner: (file: string | undefined) => boolean): Promise<void> {
  const findings = isSimulating() ? ['a simulation is still running'] : [];
  replacePlatform(realPlatform);
  setRoom(undefined); // a real node registers the heap of the process for good
  for (const origin of startedInSimulation.splice(0))
    if (origin.frames.length > 0 && !FILE_SYSTEM_FRAME.test(origin.frames.join()))
      findings.push(describeOrigin(origin, 'was started during a simulation'));
  const origins = await leftBehind(isOwner);
  tracker.end(origins, isOwner);
  findings.push(...origins.map(origin => describeOrigin(origin, 'was left behind')));
  if (findings.length === 0) return;
  throw new Error([`${currentFile}:`, ...new Set(findings), ADVICE].join('\n    '));
}

const TITLE = 'the file leaves nothing behind';

export const mochaHooks: Mocha.RootHookObject = {
  /** A worker of a parallel run has one file in its root suite. A serial run has all files there. */
  beforeAll(this: Mocha.Context) {
    const root = this.runnable().parent as Mocha.Suite;
    const lastSuites = new Map(root.suites.map(suite => [suite.file, suite]));
    for (const suite of root.suites) {
      suite.beforeAll(() => {
        currentFile = suite.file;
      });
      // It must precede the suite's own hooks. Mocha's type declarations omit `getHooks`.
      const hooks = (suite as Mocha.Suite & { getHooks(kind: string): Mocha.Hook[] }).getHooks('beforeAll');
      hooks.unshift(...hooks.splice(-1));
    }
    for (const [file, suite] of lastSuites) suite.afterAll(TITLE, () => check(owner => owner === file));
    // For files without suites, and for those whose last suite is skipped or has a failing hook.
    root.afterAll(TITLE, () => check(() => true));
  },
  beforeEach(this: Mocha.Context) {
    currentFile = this.currentTest?.file;
  },
};
