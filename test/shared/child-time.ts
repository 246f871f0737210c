/* Simulated time stands still while a child process runs. These functions let a test act in the meantime. */
import { once } from 'node:events';
import { existsSync, watch } from 'node:fs';
import { dirname } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { advance, simulation } from './simulated.ts';

/** Waits until a child has created a file, or until `unless` settles. */
export async function waitForFile(path: string, unless = new Promise<unknown>(() => {})): Promise<void> {
  const watcher = watch(dirname(path));
  const givenUp = unless.then(() => false);
  while (!existsSync(path) && (await Promise.race([once(watcher, 'change'), givenUp])));
  watcher.close();
}

/** Like `advance`, although a child process is running. */
export async function advanceDuringChild(milliseconds: number): Promise<void> {
  let hasPassed = false;
  void advance(milliseconds).then(() => {
    hasPassed = true;
  });
  for (await setImmediate(); !hasPassed; await setImmediate())
    simulation().timeline.step(Number.POSITIVE_INFINITY);
}
