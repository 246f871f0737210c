// Writes encrypted values without an identity, and reads them with one.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from 'raftline';
import { address } from './address.js';

const raftline = (...args) => execFileSync('raftline', args, { encoding: 'utf8' }).trim();
const directory = mkdtempSync(join(tmpdir(), 'secrets-'));
const identity = join(directory, 'app.key');
const recipient = raftline('secrets', 'keygen', identity);
raftline('policy', 'set', '/sealed/', '--encrypt', '*/password', '--recipient', recipient, '--pinned', 'db/host');

const writer = connect(address);
await writer.set('/sealed/db/host', 'pg');
await writer.set('/sealed/db/password', 'hunter2');
await writer.set('/sealed/mail', '{"user":"ann","password":1234}');
console.log((await writer.get('/sealed/db/password')).value.split('\n')[0]);

const reader = connect(address, { identity });
console.log((await reader.get('/sealed/db/password')).value, (await reader.get('/sealed/mail')).value);
const cacheFile = join(directory, 'settings.json');
const settings = reader.settings('/sealed/', { db: { host: '', password: '' }, mail: {} }, { cacheFile });
await settings.$ready;
console.log(settings.db, settings.mail, settings.$sources);

await writer.set('/draft/db/host', 'other');
await writer.set('/draft/db/password', 'draft');
await writer.set('/draft/size', '2');
const plan = await writer.planPromote('/draft/', '/sealed/');
console.log(plan.differences, plan.hidden);
await plan.apply();
await (await reader.planUpdate('/sealed/', new Map([['db/password', 'changed']]))).apply();
for await (const { key, value } of reader.list('/sealed/', { values: true })) console.log(key, value);

await reader.close();
console.log(/hunter2|changed/.test(readFileSync(cacheFile, 'utf8')));
await writer.close();
raftline('policy', 'remove', '/sealed/');
raftline('remove', '/sealed/', '--prefix');
raftline('remove', '/draft/', '--prefix');
