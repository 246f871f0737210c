// A prefix that ends in a letter is a path segment, so a promotion leaves longer names alone.
import { connect } from 'raftline';
import { address } from './address.js';

const client = connect(address);
await client.set('/stage/size', '20');
await client.set('/prod/old', 'yes');
await client.set('/products/1', 'chair');
await (await client.planPromote('/stage', '/prod', { prune: true })).apply();
for await (const { key, value } of client.list('/prod', { values: true })) console.log(key, value);
for (const key of ['/stage/size', '/prod/size', '/products/1']) await client.remove(key);
await client.close();
