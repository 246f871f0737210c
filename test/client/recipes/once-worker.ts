// A process that does work once, and ends the work when it gets a line, so that a test can kill it or make it stand still.
// Arguments: the addresses, the name and the id of the work, the time of the lock in seconds.
import { once } from 'node:events';
import { connect } from '../../../client/client.ts';

const [addresses = '', name = '', id = '', ttl = ''] = process.argv.slice(2);
const say = (what: object) => process.stdout.write(`${JSON.stringify(what)}\n`);

const client = connect(addresses);
const done = await client.once(
  name,
  id,
  async ({ signal, guard, fence }) => {
    signal.addEventListener('abort', () => say({ aborted: true }));
    say({ began: fence });
    await once(process.stdin, 'data');
    await client.set(`/done/${name}`, String(fence), { if: guard });
  },
  { ttl: Number(ttl) },
);
say({ done });
await client.close();
process.stdin.destroy();
