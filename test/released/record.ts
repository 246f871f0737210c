/**
 * Records a release for `released.test.ts`, with the real programs of the release:
 *
 *     node test/released/record.ts FOLDER NAME [PROGRAM…]
 *
 * FOLDER is a built clone of the release. `test/released/NAME/programs` has programs and scripts written for that
 * release. This script records their output, a small data directory, a backup, and the content of both. With PROGRAM
 * arguments, it records only the output of those programs, which is useful for programs that are added later.
 */
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { contentOf, fill, run, startNewCluster, withClient, withTempDirectory } from './release.ts';

const [directory, name, ...added] = process.argv.slice(2);
if (directory === undefined || name === undefined) {
  console.error('record: give the clone of the release, and the name of its directory in test/released');
  process.exit(2);
}
const clone = resolve(directory);
const release = join(import.meta.dirname, `../../test/released/${name}/`);
const { bin } = JSON.parse(readFileSync(join(clone, 'package.json'), 'utf8'));
const program = join(clone, bin.raftline);

/** Records what the programs print. If the output differs between runs, only the exit status is recorded. */
async function recordPrograms(data: string): Promise<void> {
  // In the clone, the import of `raftline` finds the library of the release.
  const programs = join(clone, 'recorded');
  cpSync(join(release, 'programs'), programs, { recursive: true });
  const node = await startNewCluster(program, data);
  try {
    const files = added.length > 0 ? added : readdirSync(programs).filter(file => /\.(js|sh)$/.test(file));
    for (const file of files) {
      const first = await run(join(programs, file), program, node.address);
      const second = await run(join(programs, file), program, node.address);
      if (first.status !== 0) throw new Error(`${file} ended with ${first.status}: ${first.out}${first.err}`);
      const isSame = first.out === second.out && first.out !== '';
      if (isSame) writeFileSync(join(release, 'programs', `${file}.out`), first.out);
      console.log(`${file}: ${isSame ? 'recorded' : 'only its exit status counts'}`);
    }
  } finally {
    await node.stop();
    rmSync(programs, { recursive: true });
  }
}

/** Resolves with the output of a script that must succeed. */
async function runScript(script: string, address: string): Promise<string> {
  const { status, out, err } = await run(script, program, address);
  if (status !== 0) throw new Error(`${script} ended with ${status}: ${out}${err}`);
  return out;
}

async function recordData(data: string): Promise<void> {
  const node = await startNewCluster(program, data);
  const hasScripts = existsSync(join(release, 'store.sh'));
  if (hasScripts) await runScript(join(release, 'store.sh'), node.address);
  await withClient(node.address, async client => {
    const sessionWrites = await fill(client);
    const content = await contentOf(client);
    writeFileSync(
      join(release, 'content.json'),
      `${JSON.stringify({ ...content, numbered: sessionWrites }, null, 1)}\n`,
    );
  });
  const script = join(data, 'backup.sh');
  writeFileSync(script, `raftline backup '${join(release, 'backup.ndjson')}'`);
  await runScript(script, node.address);
  rmSync(script);
  await node.stop();
  rmSync(join(release, 'data'), { recursive: true, force: true });
  cpSync(data, join(release, 'data'), { recursive: true });
  if (!hasScripts) return;
  await node.start();
  const out = await runScript(join(release, 'reopen.sh'), node.address).finally(() => node.stop());
  writeFileSync(join(release, 'reopen.sh.out'), out);
}

/** Records the commands and fields that the release can log. Later additions need a higher feature level. */
async function recordLevels(): Promise<void> {
  const { COMMAND_LEVELS } = await import(pathToFileURL(join(clone, 'server/state/command-levels.ts')).href);
  writeFileSync(join(release, 'levels.json'), `${JSON.stringify(COMMAND_LEVELS, null, 1)}\n`);
}

mkdirSync(join(release, 'programs'), { recursive: true });
await withTempDirectory(data => recordPrograms(join(data, 'n1')));
if (added.length === 0) {
  await recordLevels();
  await withTempDirectory(data => recordData(join(data, 'n1')));
}
