// Reads a range with a leased key at a revision that only the kept versions have.
import { connect } from 'raftline';
import { address } from './address.js';

const client = connect(address);
await client.setPolicy('/workers/', { keepVersions: 5 });
// Later versions keep leased keys only on request. Version 0.5.0 always does, and rejects the field.
await client.request('set-policy', { prefix: '/workers/', keepLeased: true }).catch(() => {});
await client.set('/workers/limit', '3');
const { rev } = await client.set('/workers/a', 'starting', { ttl: 600 });
await client.set('/workers/a', 'ready', { ttl: 600 });
await client.request('compact', { rev: (await client.remove('/workers/a')).rev });
const { entries, count, omitsLeased } = await client.range('/workers/', { to: '/workers0', rev });
console.log(count, omitsLeased, entries.map(({ key, value }) => `${key}=${value}`).join(' '));
await client.request('remove-policy', { prefix: '/workers/' });
await client.remove('/workers/limit');
await client.close();
