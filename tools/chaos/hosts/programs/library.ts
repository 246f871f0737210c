/*
 * An application of the client library. Usage: library.js LIBRARY calls|watch ID CACHE_FILE
 * It prints what it knows as lines of a name and a value.
 */
import { once } from 'node:events';
import { setTimeout as pause } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import type { ClientError } from '../../../../client/client.ts';

const CALL_INTERVAL_MS = 500;

const [library = '', mode, id = '', cacheFile = ''] = process.argv.slice(2);
const { connect }: typeof import('../../../../client/client.ts') = await import(pathToFileURL(library).href);
const client = connect(process.env.RAFTLINE_ADDRESS ?? '');

/** Repeats a call, also after a failure for which `isExpected` holds. */
async function repeat(call: () => Promise<void>, isExpected: (error: unknown) => boolean): Promise<void> {
  for (; ; await pause(CALL_INTERVAL_MS)) {
    try {
      await call();
    } catch (error) {
      if (!isExpected(error)) throw error;
      console.error(String(error));
    }
  }
}

/** `lead` rejects if it is denied when it campaigns again. It must outlast every other fault. */
const isDenial = (error: unknown) => ['DENIED', 'UNAUTHENTICATED'].includes((error as ClientError).code);

async function copyVersion(): Promise<void> {
  await client.set(`/copies/${id}`, (await client.get('/app/version')).value ?? '');
}

async function lead(): Promise<void> {
  await client.lead(id, id, async ({ signal, guard }) => {
    console.log(`leads ${guard.key}`);
    if (!signal.aborted) await once(signal, 'abort');
    console.log('leads nothing');
  });
}

async function watchVersion(): Promise<void> {
  for await (const update of client.watch({ key: '/app/version' }, { initial: true })) {
    for (const change of update.type === 'reset' ? update.entries : update.events)
      if ('value' in change) console.log(`watch ${change.value}`);
  }
}

async function followSettings(): Promise<void> {
  const settings = client.settings('/app/', { version: '' }, { cacheFile });
  const report = () => console.log(`settings ${settings.version}`);
  settings.$onChange(report);
  await settings.$ready;
  report();
}

process.once('SIGTERM', () => client.close().then(() => process.exit()));
await Promise.all(
  mode === 'calls'
    ? [repeat(copyVersion, () => true), repeat(lead, isDenial), client.register('web', { id, address: id })]
    : [watchVersion(), followSettings()],
);
