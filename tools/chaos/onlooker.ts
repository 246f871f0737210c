import type { Client } from './caller.ts';
import type { ClientOptions } from './clients.ts';
import { Wire } from './wire.ts';

/** Milliseconds between two reads, and that one read may take. */
const BETWEEN = 40;
const TIMEOUT = 5_000;
/** The most pending reads at a node that does not answer. */
const MOST_OPEN = 100;

/**
 * Reads at one node all the time, without waiting for the replies. So some reads always arrive when the node has lost its
 * leadership and does not know it yet. Each reply has the revision of the store. It must not be lower than a revision that
 * any client saw before the read began.
 */
export function onlooker({ name, history }: ClientOptions, address: string): Client {
  const wire = new Wire(address);
  const open = new Set<Promise<void>>();

  const look = async () => {
    const invoked = history.now();
    const answer = await wire.ask({ op: 'get', key: '/seen', timeout: TIMEOUT });
    history.count('look', answer);
    history.see('read', invoked, answer, `${name} looks at ${address}`);
  };

  const timer = setInterval(() => {
    if (open.size >= MOST_OPEN) return;
    const looking: Promise<void> = look().finally(() => open.delete(looking));
    open.add(looking);
  }, BETWEEN);

  return {
    async stop() {
      clearInterval(timer);
      await Promise.all(open);
      wire.close();
    },
  };
}
