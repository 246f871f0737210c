import { sleep } from '../../../src/ports/clock.ts';
import { type Part, type Process, type StartPart, traceFailure } from './part.ts';
import { SERVICE } from './registry.ts';

const PREFIX = '/recovery/';
/** The key that the operator changes. */
export const KEY = `${PREFIX}change`;
const REQUEST_INTERVAL_MS = 2_000;

/** The parts that follow keys. */
export const VIEWS: Readonly<Record<string, StartPart>> = {
  cached({ client }) {
    const cache = client.cached(PREFIX);
    cache.ready.catch(() => {});
    return view(
      () => (cache.isCurrent ? cache.get(KEY) : undefined),
      () => cache.failure,
    );
  },
  settings({ client }) {
    const settings = client.settings(['optional:/defaults/', PREFIX], { change: '' });
    settings.$ready.catch(() => {});
    return view(
      () => (settings.$isCurrent ? settings.change : undefined),
      () => settings.$failure,
    );
  },
  services({ client }) {
    const services = client.services(SERVICE);
    services.ready.catch(() => {});
    return view(
      () => (services.isCurrent ? services.list() : undefined),
      () => services.failure,
    );
  },
  watch({ client }) {
    let isCurrent = false;
    let value: string | null | undefined;
    let failure: Error | undefined;
    const onCurrent = (state: boolean): void => {
      isCurrent = state;
    };
    const follow = async (): Promise<void> => {
      for await (const update of client.watch({ key: KEY }, { initial: true, onCurrent })) {
        const entry = update.type === 'reset' ? update.entries[0] : update.events.at(-1);
        value = entry !== undefined && 'value' in entry ? entry.value : undefined;
      }
    };
    follow().catch(error => {
      failure = error;
    });
    return view(
      () => (isCurrent ? value : undefined),
      () => failure,
    );
  },
};

function view(observe: () => unknown, failure: () => Error | undefined): Part {
  return {
    observe,
    get failure() {
      return failure();
    },
  };
}

/** Writes a key and reads `KEY` now and then. It observes the result of its last attempt. */
export function sendRequests(process: Process): Part {
  const { client, host, name } = process;
  let value: string | null | undefined;
  const keepSending = async (): Promise<never> => {
    for (;;) {
      try {
        await client.add(`/requests/${name}`, 1);
        ({ value } = await client.get(KEY));
      } catch (error) {
        value = undefined;
        traceFailure(process, 'a request', error);
      }
      await sleep(host.clock, REQUEST_INTERVAL_MS);
    }
  };
  void keepSending();
  return { observe: () => value };
}
