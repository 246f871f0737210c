// A process that runs work once, and finishes the work when it gets a line, so that a test can kill or pause it.
// Arguments: the addresses, the name and id of the work, the lock's TTL in seconds.
import { once } from 'node:events';
import { connect } from '../../../client/client.ts';

const [addresses = '', name = '', id = '', ttl = ''] = process.argv.slice(2);
const print = (fields: object) => process.stdout.write(`${JSON.stringify(fields)}\n`);

const client = connect(addresses);
const done = await client.once(
  name,
  id,
  async ({ signal, guard, fence }) => {
    signal.addEventListener('abort', () => print({ aborted: true }));
    print({ began: fence });
    await once(process.stdin, 'data');
    await client.set(`/done/${name}`, String(fence), { if: guard });
  },
  { ttl: Number(ttl) },
);
print({ done });
await client.close();
process.stdin.destroy();
