// Runs every reader and writer of a prefix on seeded random documents. For each command it prints the exit status, the
// standard output and the keys that changed, so the recorded output compares any later version with this release.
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

const SCALARS = [80, 1.5, true, false, 'text', '80', '3.10', 'true', 'null', '', 'Привет', 'a: b'];
const LISTS = [[], ['a', 'b'], [1, { name: 'x' }]];

/** A document. Unless it `isIrregular`, a name has the same shape in every document, and there are no nulls. */
function randomDocument(isIrregular) {
  const members = names => Object.fromEntries(names.filter(() => below(4) > 0).map(name => [name, pick(SCALARS)]));
  const document = {
    ...members(['size', 'mode', 'имя']),
    db: { host: pick(['pg', 'my']), password: pick(['hunter2', '1234', 's3cret']), ...members(['pool']) },
    image: { tag: pick(SCALARS), pull: { always: pick([true, false]) } },
    hosts: pick(LISTS),
  };
  if (!isIrregular) return document;
  return {
    ...document,
    proxy: pick([null, {}, 'direct', { host: 'squid' }]),
    labels: pick([{}, null, { 'example.com/team': pick(SCALARS), '/admin/': 1, '/admin': 2 }]),
  };
}

const SCHEMA = {
  type: 'object',
  properties: {
    db: { type: 'object', required: ['host'], properties: { host: { type: 'string' }, password: { type: 'string' } } },
    hosts: { type: 'array' },
  },
};
writeFileSync('schema.json', JSON.stringify(SCHEMA));
writeFileSync('editor.sh', `sed 's/always: true/always: maybe/; s/always: false/always: 7/' "$1" >edited && cat edited >"$1"`);
writeFileSync('site.liquid', '{% assign all = "/d/b/image/" | keys %}{% for one in all %}{{ one.name }}={{ one.value }};{% endfor %}');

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
async function printChangedKeys() {
  const before = stored;
  stored = new Map();
  for await (const { key, value, mod } of client.list('/d/', { values: true })) {
    stored.set(key, mod);
    if (before.get(key) === mod) continue;
    const plain = value.includes('BEGIN AGE') ? ` (${(await reader.get(key)).value})` : '';
    console.log(`  stored ${key} ${JSON.stringify(stable(value))}${plain}`);
  }
  for (const key of before.keys()) if (!stored.has(key)) console.log(`  removed ${key}`);
}

async function raftline(line) {
  const { status, stdout } = spawn(line.split(' '));
  console.log(stable(`$ raftline ${line} (status ${status})\n${stdout}`).trimEnd());
  await printChangedKeys();
}

async function importDocument(document, flags) {
  writeFileSync('values.json', JSON.stringify(document));
  console.log(`values.json: ${JSON.stringify(document)}`);
  await raftline(`import values.json ${flags}`);
}

async function printSettings(layers) {
  const defaults = { size: null, db: { host: '', password: '' }, image: {}, hosts: [] };
  const settings = reader.settings(layers, defaults, { onInvalid() {} });
  await settings.$ready;
  const { size, db, image, hosts, $sources } = settings;
  console.log(`settings ${layers}: ${JSON.stringify({ size, db, image, hosts, $sources })}`);
}

async function applyPlan(title, plan) {
  console.log(stable(`${title}: ${JSON.stringify([plan.differences, plan.hidden])}`));
  await plan.apply().catch(error => console.log(`  ${error.code}`));
  await printChangedKeys();
}

const CASES = [
  { isExact: true, isIrregular: true },
  { isExact: false, isIrregular: true, hasSchema: true },
  { isExact: true, hasSchema: true, isEncrypted: true },
  { isExact: false, isEncrypted: true },
  { isExact: true, isIrregular: true, hasSchema: true, isEncrypted: true },
];

for (const [seed, features] of CASES.entries()) {
  const { isExact, isIrregular, hasSchema, isEncrypted } = features;
  state = seed + 1;
  console.log(`\n# ${JSON.stringify(features)}`);
  const exact = isExact ? ' --exact' : '';
  const identity = isEncrypted ? ' --identity app.key' : '';
  const policy = [
    hasSchema ? '--schema schema.json' : '--keep-versions 5',
    ...(isEncrypted ? [`--encrypt */password --recipient ${recipient} --pinned db/host`] : []),
  ].join(' ');
  for (const prefix of ['/d/a/', '/d/b/']) await raftline(`policy set ${prefix} ${policy} --quiet`);

  await importDocument(randomDocument(isIrregular), `--prefix /d/a/${exact}`);
  await importDocument(randomDocument(isIrregular), `--prefix /d/b/${exact}`);
  const { rev } = await client.get('/');
  await raftline(`export /d/a/ --format yaml${identity}`);
  const next = randomDocument(isIrregular);
  await importDocument(next, `--prefix /d/a/ --prune --dry-run${identity}`);
  await raftline(`import values.json --prefix /d/a/${pick(['', ' --prune'])}${identity}`);

  await importDocument({ size: pick(SCALARS), image: { tag: '2' } }, `--prefix /d/c/${exact}`);
  await raftline(`render /d/b/ /d/c/ --format ${pick(['yaml', 'json'])}${identity}`);
  await raftline(`env /d/b/ /d/c/ --json${identity}`);
  await raftline(`render site.liquid${identity}`);
  await printSettings(['/d/b/', '/d/c/']);

  await raftline(`promote /d/a/ /d/b/ --yes${pick(['', ' --prune', ' --exclude image/*'])}`);
  await raftline(`edit /d/b/ --format yaml${identity}`);
  await raftline(`move /d/b/image/pull /d/b/pull`);
  await raftline(`rollback /d/b/ --rev ${rev} --yes${pick(['', ' --exclude db/*'])}`);
  await applyPlan('planPromote', await client.planPromote('/d/c/', '/d/b/'));
  await applyPlan('planUpdate', await client.planUpdate('/d/b/', new Map([['mode', '7'], ['image/tag', null]])));
  if (isEncrypted) await raftline(`secrets rotate /d/b/${identity}`);
  await raftline(`export /d/b/ --format json --reveal${identity}`);

  for (const prefix of ['/d/a/', '/d/b/']) await client.request('remove-policy', { prefix });
  await client.request('remove', { prefix: '/d/' });
  stored = new Map();
}
await client.close();
await reader.close();
