// Required settings, `sync`, `onCurrent` and the tracing channel.
import { tracingChannel } from 'node:diagnostics_channel';
import { connect } from 'raftline';
import { address } from './address.js';

const client = connect(address);
await client.remove('/current/apiKey');
await client.set('/current/level', 'info');

const open = () => client.settings('/current/', { apiKey: '', level: 'warn' }, { required: ['apiKey'] });
await open().$ready.catch(error => console.log('without the key:', error.code));

await client.set('/current/apiKey', 'first');
const settings = open();
await settings.$ready;
await client.set('/current/apiKey', 'second');
await client.sync();
console.log('after sync:', settings.apiKey, settings.$isCurrent);

const stop = new AbortController();
const onCurrent = isCurrent => {
  console.log('the watch is current:', isCurrent);
  stop.abort();
};
try {
  for await (const update of client.watch('/current/level', { onCurrent, signal: stop.signal }))
    console.log(update);
} catch (error) {
  console.log('the watch ended:', error.name);
}

tracingChannel('raftline:request').subscribe({
  asyncEnd({ op, key, outcome }) {
    if (key === '/current/level') console.log('trace:', op, key, outcome);
  },
});
await client.get('/current/level');
await client.close();
