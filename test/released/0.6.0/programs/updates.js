// Checks and applies an update of several keys, under a schema whose rule spans them.
import { connect } from 'raftline';
import { address } from './address.js';

const client = connect(address);
const schema = { dependentRequired: { certificate: ['key'] }, properties: { port: { type: 'integer' } } };
await client.setPolicy('/site/', { schema });
const report = error => console.log(error.code, error.definite);

const half = await client.planUpdate('/site/', new Map([['certificate', 'C']]));
await half.check().catch(report);
const whole = await client.planUpdate('/site/', new Map([['certificate', 'C'], ['key', 'K'], ['port', '443']]));
await whole.check();
console.log(whole.differences.length, await whole.diffId());
await whole.apply({ message: 'enable TLS' });
await client.remove('/site/key').catch(report);

const { succeeded } = await client.request('txn', { then: [{ op: 'set', key: '/site/port', value: '80' }], dryRun: true });
console.log(succeeded, (await client.get('/site/port')).value);

await (await client.planUpdate('/site/', new Map([['port', null]]))).apply();
console.log(await client.get('/site/port').then(({ value }) => value));
await (await client.planUpdate('/site/', new Map(), { prune: true })).apply();
await client.request('remove-policy', { prefix: '/site/' });
await client.close();
