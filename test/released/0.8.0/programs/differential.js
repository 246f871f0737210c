// Continues the program of 0.7.0 with what this release added: three layers with nulls, a recorded order, properties,
// kept secrets and live settings. For each command it prints the exit status, the standard output and the changed keys.
import { spawnSync } from 'node:child_process';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from 'raftline';
import { address } from './address.js';

process.chdir(mkdtempSync(join(tmpdir(), 'differential-')));

let state = 0;
function below(limit) {
  state = (Math.imul(state, 1_103_515_245) + 12_345) >>> 0;
  return (state >>> 16) % limit;
}
const pick = items => items[below(items.length)];
const shuffled = items => items.map(item => [below(100), item]).sort(([a], [b]) => a - b).map(([, item]) => item);

const SCALARS = [80, 1.5, true, 'text', '80', '3.10', 'null', '', 'Привет'];
const LAYERS = ['/e/common/', '/e/production/', '/e/canary/'];

function randomDocument(password) {
  return {
    size: pick(SCALARS),
    rules: Object.fromEntries(shuffled(['/admin/**', '/api/**', 'z', 'a']).slice(1).map(name => [name, pick(SCALARS)])),
    db: { host: pick(['pg', 'my']), password: password('db') },
    users: shuffled(['ann', 'bob']).map(name => ({ name, password: password(name) })),
    proxy: pick([null, {}, 'direct', { host: 'squid' }]),
    [pick(['max-size', 'maxSize'])]: below(9),
    hosts: pick([[], ['a', 'b'], [1, { name: 'x' }]]),
  };
}

writeFileSync('editor.sh', `sed 's/^  host:/  server:/' "$1" >edited && cat edited >"$1"`);
const spawn = args => spawnSync('raftline', args, { encoding: 'utf8', env: { ...process.env, VISUAL: 'sh editor.sh' } });
const recipient = spawn(['secrets', 'keygen', 'app.key']).stdout.trim();
const client = connect(address);
const reader = connect(address, { identity: 'app.key' });

/** Hides what differs between two runs of the same version. */
const stable = text =>
  text
    .replace(/-----BEGIN AGE[^]*?END AGE ENCRYPTED FILE-----/g, 'CIPHERTEXT')
    .replace(/(revision|--rev|mod) \d+/g, '$1 N')
    .replaceAll(recipient, 'RECIPIENT');

let stored = new Map();
async function raftline(line) {
  const { status, stdout } = spawn(line.split(' '));
  console.log(stable(`$ raftline ${line} (status ${status})\n${stdout}`).trimEnd());
  const before = stored;
  stored = new Map();
  for await (const { key, value, mod } of client.list('/e/', { values: true })) {
    stored.set(key, mod);
    if (before.get(key) === mod) continue;
    const plain = value.includes('BEGIN AGE') ? ` (${(await reader.get(key)).value})` : '';
    console.log(`  stored ${key} ${JSON.stringify(stable(value))}${plain}`);
  }
  for (const key of before.keys()) if (!stored.has(key)) console.log(`  removed ${key}`);
}

async function importDocument(document, flags) {
  writeFileSync('values.json', JSON.stringify(document));
  console.log(`values.json: ${JSON.stringify(document)}`);
  await raftline(`import values.json ${flags}`);
}

for (const [seed, mode] of [' --keep-order', ' --exact', ''].entries()) {
  state = seed + 1;
  console.log(`\n# import${mode}`);
  const [common, production, canary] = LAYERS;
  await raftline(`policy set /e/ --encrypt *password --recipient ${recipient} --quiet`);
  for (const prefix of [common, production])
    await importDocument(randomDocument(name => `${name}-secret-${below(99)}`), `--prefix ${prefix}${mode}`);
  const { rev } = await client.get('/');
  await importDocument(randomDocument(() => ''), `--prefix ${production} --prune --keep-secrets`);

  for (const [path, value] of [['size', '1.10'], ['proxy/port', '3128'], ['db/password', 'canary-secret']])
    await client.set(canary + path, value);
  for (const format of ['yaml', 'properties'])
    await raftline(`render ${LAYERS.join(' ')} --format ${format} --identity app.key`);
  await raftline(`env ${LAYERS.join(' ')}`);

  await raftline(`promote ${canary} ${production} --yes${pick(['', ' --include-encrypted --identity app.key'])}`);
  await raftline(`edit ${production} --format yaml${pick(['', ' --identity app.key'])}`);
  await raftline(`move ${production}rules/ ${production}routes/`);
  await raftline(`export ${production} --format yaml`);
  await raftline(`rollback ${production} --rev ${rev} --yes --include-encrypted --identity app.key`);

  await client.request('remove-policy', { prefix: '/e/' });
  await client.request('remove', { prefix: '/e/' });
  stored = new Map();
}

const PATHS = ['db', 'db/port', 'db/port', 'db/tls', 'db/tls/on', 'db/tags', 'db/tags/a', 'db/tags/a/b', 'db/any', 'db/any/x'];
const TEXTS = [null, null, null, '1', '0', '1.10', 'text', 'null', '{}', '[1]', '{"port":7,"a":"s","tls":{"on":true}}'];

for (const isExact of [false, true]) {
  console.log(`\n# live settings, ${isExact ? 'over an exact import' : 'without outlines'}`);
  if (isExact) await importDocument({ db: { port: 2, tags: { a: '1' }, any: null } }, `--prefix ${LAYERS[0]} --exact`);
  const defaults = { step: 0, db: { port: 5432, tls: { on: false }, tags: {}, any: null } };
  const settings = client.settings(LAYERS, defaults, { onInvalid() {} });
  await settings.$ready;
  for (let step = 1; step <= 60; step += 1) {
    const [key, text] = [pick(LAYERS) + pick(PATHS), pick(TEXTS)];
    await (text === null ? client.remove(key) : client.set(key, text));
    const isSeen = new Promise(resolve => settings.$onChange(() => settings.step === step && resolve()));
    await Promise.all([isSeen, client.set(`${LAYERS[0]}step`, String(step))]);
    const problems = settings.$problems.map(({ key, usesDefault }) => [key, usesDefault]);
    console.log(`${key} ${text}: ${JSON.stringify([settings.db, settings.$sources, problems])}`);
  }
  settings.$close();
  await client.request('remove', { prefix: '/e/' });
}
await client.close();
await reader.close();
