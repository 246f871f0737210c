// Compares and rolls back prefixes that do not end in a slash.
// The output is that of 0.5.0, which ran this without the option. A plan needs it since 0.6.0.
import { connect } from 'raftline';
import { address } from './address.js';

const client = connect(address);
const { rev } = await client.set('/flags/checkout.enabled', 'true');
await client.set('/flags/checkout.enabled', 'false');
await (await client.planRollback('/flags/checkout', rev, { plainPrefix: true })).apply();
console.log((await client.get('/flags/checkout.enabled')).value);
await client.set('staging:port', '1');
await client.set('prod:port', '2');
console.log((await client.diff('staging', 'prod')).differences);
for (const key of ['/flags/checkout.enabled', 'staging:port', 'prod:port']) await client.remove(key);
await client.close();
