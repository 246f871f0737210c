// Validates, promotes and rolls back through the client library.
import { connect } from 'raftline';
import { address } from './address.js';

const client = connect(address);
await client.setPolicy('/shop/', { keepVersions: 3, schema: { properties: { size: { type: 'integer' } } } });
await client.set('/next/size', '20');
const promotion = await client.planPromote('/next/', '/shop/');
console.log(promotion.differences.length);
await promotion.apply({ message: 'first release' });
const { rev } = await client.get('/shop/size');
await client.set('/shop/size', 'many').catch(error => console.log(error.code, error.definite));
await client.set('/shop/size', '30');
await (await client.planRollback('/shop/', rev)).apply();
console.log((await client.get('/shop/size')).value);
await client.request('remove-policy', { prefix: '/shop/' });
for (const key of ['/shop/size', '/next/size']) await client.remove(key);
await client.close();
