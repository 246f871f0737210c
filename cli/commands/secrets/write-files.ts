import { type AtomicFile, stageIfChanged, withFileErrors } from '../../files/atomic-file.ts';

/** Replaces no file until all are staged, so a full disk or a read-only directory leaves them all as they are. */
export async function writeFiles(command: string, contents: ReadonlyMap<string, Buffer>): Promise<void> {
  const staged: AtomicFile[] = [];
  // Each staged file listens for signals.
  const maxListeners = process.getMaxListeners();
  process.setMaxListeners(maxListeners + contents.size);
  try {
    for (const [path, bytes] of contents) {
      const file = await withFileErrors(command, path, async () => stageIfChanged(path, bytes));
      if (file !== undefined) staged.push(file);
    }
    for (const file of staged) await withFileErrors(command, file.path, async () => file.commit());
  } finally {
    for (const file of staged) file.discard();
    process.setMaxListeners(maxListeners);
  }
}
