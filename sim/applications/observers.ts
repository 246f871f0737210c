import type { Application } from './application.ts';

/**
 * Follows the keys of the `transaction` workload with a watch, a cache and settings, until the client is closed. Returns
 * a function that tells how many transactions each of them has seen.
 */
export function observePair(application: Application): () => number[] {
  const { client, run, name } = application;
  const cache = client.cached('/pair/');
  const settings = client.settings('/pair/', { up: 0, down: 0 });
  const seen = { watch: 0, cache: 0, settings: 0 };
  const observe = (observer: keyof typeof seen, up: unknown = 0, down: unknown = 0): void => {
    const details = `the ${observer} of ${name} sees ${up} and ${down} after ${seen[observer]}`;
    run.check('no watch observes a partial transaction', Number(up) === -Number(down), details);
    run.check('a watch never goes back', Number(up) >= seen[observer], details);
    seen[observer] = Number(up);
  };
  cache.onChange(() => observe('cache', cache.get('/pair/up'), cache.get('/pair/down')));
  settings.$onChange(() => observe('settings', settings.up, settings.down));
  void application.perform('watch', async () => {
    for await (const update of client.watch('/pair/', { initial: true, signal: application.signal })) {
      const writes =
        update.type === 'reset' ? update.entries : update.events.filter(({ type }) => type === 'set');
      const values = new Map(writes.map(write => [write.key, 'value' in write ? write.value : null]));
      const up = values.get('/pair/up');
      const details = `${name} gets ${up} at revision ${update.rev}, after ${seen.watch}`;
      if (update.type === 'reset') run.trace(`${details}, in a reset`);
      else
        run.check('a watch delivers each revision once and in order', Number(up) === seen.watch + 1, details);
      observe('watch', up, values.get('/pair/down'));
    }
  });
  return () => Object.values(seen);
}
