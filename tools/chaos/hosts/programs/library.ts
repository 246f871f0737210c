/*
 * An application of the client library. Usage: library.ts LIBRARY calls|watch ID CACHE_FILE
 * It prints what it knows as lines of a name and a value.
 */
import { once } from 'node:events';
import { setTimeout as pause } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';

const CALL_INTERVAL_MS = 500;

const [library = '', mode, id = '', cacheFile = ''] = process.argv.slice(2);
const { connect }: typeof import('../../../../client/client.ts') = await import(pathToFileURL(library).href);
const client = connect(process.env.RAFTLINE_ADDRESS ?? '');

async function copyVersion(): Promise<void> {
  for (; ; await pause(CALL_INTERVAL_MS)) {
    try {
      await client.set(`/copies/${id}`, (await client.get('/app/version')).value ?? '');
    } catch (error) {
      console.error(String(error));
    }
  }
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
    ? [copyVersion(), lead(), client.register('web', { id, address: id })]
    : [watchVersion(), followSettings()],
);
