// With a timeout, a program falls back to its defaults when no node answers.
import { createServer } from 'node:net';
import { connect } from 'raftline';

const hangsUp = createServer(socket => socket.destroy());
await new Promise(resolve => hangsUp.listen(0, '127.0.0.1', resolve));
const client = connect(`127.0.0.1:${hangsUp.address().port}`, { timeout: 300 });
const cache = client.cached('/app/');
const calls = {
  cached: cache.ready,
  services: client.services('web').ready,
  watch: client.watch('/app/').next(),
  watchCluster: client.watchCluster().next(),
  register: client.register('web', { id: 'one', address: '10.0.0.1:80' }),
  elect: client.elect('scheduler', 'one'),
};
const outcomes = Object.entries(calls).map(([name, call]) => call.catch(error => `${name}: falls back, ${error.retry}`));
console.log((await Promise.all(outcomes)).join('\n'));
await cache.ended;
console.log(cache.failure.name);
await client.close();
hangsUp.close();
