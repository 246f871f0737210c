/* Runs every rule of the review through every writer. */
import { rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { expect } from 'chai';
import { createBackend } from '../../../cli/console/backend.ts';
import type { Client } from '../../../client/client.ts';
import { planUpdate } from '../../../client/config/copy.ts';
import { WITH_OUTLINES } from '../../../client/context/outlines.ts';
import { KEPT_VALUE } from '../../../config/document/sensitive.ts';
import { CIPHERTEXT } from '../../../sim/generator/secrets.ts';
import { long, slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const json = JSON.stringify;
const ANN = { host: 'a', password: 'hunter2' };
const DOCUMENT = {
  mail: true,
  workers: 30,
  hosts: ['a'],
  log: { level: { root: 'INFO' } },
  logging: { level: { 'com.foo': 'INFO' } },
  city: { 東京: 1 },
  db: { host: 'pg', password: 'hunter2' },
  users: [ANN],
};
const POLICY = { sensitive: ['*password'] };

const cluster = new TestCluster();
let client: Client;

/** Gives one path of the prefix a value. Resolves with the refusal, if there is one. */
type Writer = (prefix: string, path: string, value: string) => Promise<string | undefined>;

async function run(...args: string[]): Promise<string | undefined> {
  const { status, err } = await cluster.run(...args);
  const [, unsaved] = /saved in (\S+)/.exec(err) ?? [];
  if (unsaved !== undefined) rmSync(dirname(unsaved), { recursive: true });
  expect(status, err).to.be.oneOf([0, 2]);
  return status === 0 ? undefined : err;
}

function edit(text: string, ...args: string[]): Promise<string | undefined> {
  cluster.env.VISUAL = `cp ${cluster.write('saved', text)}`;
  return run('edit', ...args);
}

const refusalOf = (work: Promise<unknown>) => work.then(() => undefined, String);
const txnOf = (key: string, value: string) => json({ then: [{ op: 'set', key, value }] });

/** The JSON text of a document in which a path has a value. */
function fileOf(document: unknown, path: string, value: string): string {
  const leaf = /^(?:\[.*\]|\d+|null)$/s.test(value) && !value.includes(',]') ? JSON.parse(value) : value;
  const put = (node: unknown, [name, ...rest]: string[]): unknown => {
    const members = (typeof node === 'object' ? node : {}) as Record<string, unknown>;
    return name === undefined ? leaf : { ...members, [name]: put(members[name], rest) };
  };
  return json(put(document, path.split('/')));
}

/** Has the value in another prefix with the same policy. */
async function sourceOf(prefix: string, path: string, value: string): Promise<string> {
  const source = `/source${prefix}`;
  await client.setPolicy(source, POLICY);
  await client.set(source + path, value);
  return source;
}

const WRITERS = {
  set: (prefix, path, value) => run('set', '--', prefix + path, value),
  'set --yes': (prefix, path, value) => run('set', '--yes', '--', prefix + path, value),
  txn: (prefix, path, value) => run('txn', txnOf(prefix + path, value)),
  'txn --yes': (prefix, path, value) => run('txn', '--yes', txnOf(prefix + path, value)),
  'edit KEY': (prefix, path, value) => edit(value, prefix + path, '--bytes'),
  async console(prefix, path, value) {
    const backend = createBackend(() => client);
    const change = { key: prefix + path, value, mod: (await client.get(prefix + path)).mod };
    const { rejections } = await backend.review({ ...change, reveal: false });
    const refusal = await refusalOf(backend.save({ ...change, keepLease: false, message: '' }));
    expect(rejections.length > 0, 'the dialog announces the refusal').to.equal(refusal !== undefined);
    return refusal;
  },
  'edit PREFIX': (prefix, path, value) => edit(fileOf(DOCUMENT, path, value), prefix, '--format=json'),
  import: (prefix, path, value) =>
    run('import', cluster.write('new.json', fileOf({}, path, value)), '--format=json', '--prefix', prefix),
  apply(prefix, path, value) {
    cluster.write('layer.json', fileOf(DOCUMENT, path, value));
    const manifest = cluster.write('raftline.yaml', `layers: { ${prefix}: { file: layer.json } }`);
    return run('apply', '--file', manifest, '--overwrite');
  },
  planUpdate: (prefix, path, value) =>
    refusalOf(planUpdate(client, prefix, new Map([[path, value]])).then(({ plan }) => plan.apply())),
  'import of an export': (prefix, path, value) =>
    run('import', cluster.write('keys.ndjson', json({ key: prefix + path, value }))),
  promote: async (prefix, path, value) =>
    run('promote', await sourceOf(prefix, path, value), prefix, '--include-encrypted'),
  move: async (prefix, path, value) =>
    run('move', await sourceOf(prefix, path, value), prefix, '--overwrite'),
  async rollback(prefix, path, value) {
    const { value: stored } = await client.get(prefix + path);
    const { rev } = await client.set(prefix + path, value);
    await (stored === null ? client.remove(prefix + path) : client.set(prefix + path, stored));
    return run('rollback', prefix, `--rev=${rev}`);
  },
} satisfies Record<string, Writer>;

type WriterName = keyof typeof WRITERS;

const SINGLE: WriterName[] = ['set', 'txn', 'edit KEY', 'console'];
const EDITORS: WriterName[] = ['edit KEY', 'console', 'edit PREFIX'];
const FILES: WriterName[] = ['edit PREFIX', 'import', 'apply'];
const IMPORTS: WriterName[] = ['import', 'import of an export'];
const BLANKED = { says: 'a blank or a reference', refusedBy: [...SINGLE, 'edit PREFIX' as const] };
const GARBLED = { says: 'a mask, a part of one, or damaged ciphertext', refusedBy: [...SINGLE, ...FILES] };
/** `apply` takes only tokens, and says so itself. */
const DAMAGED = { ...GARBLED, says: 'damaged ciphertext|has no recipients' };
const UNWRAPPED = { says: 'would lose a secret and gain plain text', refusedBy: SINGLE };

/** The writers that a case does not name store its value. */
interface Case {
  readonly says?: string;
  readonly refusedBy?: readonly WriterName[];
  /** These succeed, and leave the stored value. */
  readonly keptBy?: readonly WriterName[];
}

const CASES: readonly (readonly [title: string, path: string, value: string, Case])[] = [
  ['a text for a boolean', 'mail', 'flase', { says: 'write true or false', refusedBy: SINGLE }],
  ['a text for a number', 'workers', '3O', { says: 'write a number', refusedBy: SINGLE }],
  ['a text for a list', 'hosts', 'a,b,c', { says: 'write JSON such as', refusedBy: SINGLE }],
  ['other JSON for a boolean', 'mail', '[1]', {}],
  ['a value for a section', 'log/level', 'DEBUG', { says: 'is a section', refusedBy: SINGLE }],
  ['a key below a value', 'db/host/name', 'x', { says: 'would be hidden', refusedBy: SINGLE }],
  ['a name in another case', 'db/Host', 'x', { says: '/db/host"; set that key', refusedBy: SINGLE }],
  ['a section in another case', 'DB/pool', '5', { says: '/db/pool"; set that key', refusedBy: SINGLE }],
  ['other separators', 'logging.level.com.foo', 'x', { says: '/level/com.foo"; set', refusedBy: SINGLE }],
  ['another name in another script', 'city/大阪', '2', {}],
  ['an empty secret', 'db/password', '', { ...BLANKED, refusedBy: ['txn', ...EDITORS], keptBy: IMPORTS }],
  ['a blank secret', 'db/password', ' ', { ...BLANKED, keptBy: IMPORTS }],
  ['a reference for a secret', 'db/password', `$\{DB_PASSWORD}`, { ...BLANKED, keptBy: ['import'] }],
  ['a variable for a secret', 'db/password', '$DB_PASSWORD', { ...BLANKED, keptBy: ['import'] }],
  [
    'a reference in a list',
    'users',
    json([{ ...ANN, password: '{{ pw }}' }]),
    { ...BLANKED, keptBy: ['import'] },
  ],
  ['a password with a dollar sign', 'db/password', '$ecret', {}],
  ['a mask that lacks a character', 'db/password', KEPT_VALUE.slice(0, -1), GARBLED],
  ['ciphertext that lacks its end', 'db/password', CIPHERTEXT.slice(0, 200), DAMAGED],
  ['ciphertext that lacks a character', 'db/password', CIPHERTEXT.replace('TCtM', 'TCt'), DAMAGED],
  ['whole ciphertext', 'db/password', CIPHERTEXT, { refusedBy: ['apply'] }],
  ['the bare password for JSON', 'users', 'hunter3', UNWRAPPED],
  [
    'invalid JSON',
    'users',
    '[{"password":"x"},]',
    { says: 'no longer valid JSON', refusedBy: [...SINGLE, 'edit PREFIX'] },
  ],
  ['a removed item', 'users', '[]', { keptBy: IMPORTS }],
  [
    'a misspelt secret in an item with a new host',
    'users',
    json([{ host: 'b', pasword: 'x' }]),
    { says: 'secret', refusedBy: [...SINGLE, 'import'] },
  ],
  [
    'a secret that a pattern narrowly misses',
    'DB_PASSWORD',
    'x',
    { says: 'only by case or by a dot', refusedBy: [...SINGLE, ...FILES, 'planUpdate'] },
  ],
];

describe(
  'the review',
  simulated(() => {
    const stored: { path: string; value: string }[] = [];
    let prefixes = 0;

    before(async () => {
      await cluster.bootstrap({ nodes: 1 });
      client = cluster.client();
      await run('import', cluster.write('first.json', json(DOCUMENT)), '--format=json', '--prefix=/first/');
      for await (const { key, value } of client.list('/first/', { values: true, ...WITH_OUTLINES }))
        stored.push({ path: key.slice('/first/'.length), value: value ?? '' });
    });
    after(() => cluster.close());

    async function outcomeOf(writer: Writer, path: string, value: string, says = ''): Promise<string> {
      prefixes += 1;
      const prefix = `/p${prefixes}/`;
      await client.txn({ then: stored.map(({ path, value }) => ({ op: 'set', key: prefix + path, value })) });
      await client.setPolicy(prefix, POLICY);
      const before = await client.get(prefix + path);
      const refusal = await writer(prefix, path, value);
      const after = await client.get(prefix + path);
      for (const used of await client.policies()) await client.removePolicy(used.prefix);
      if (refusal === undefined)
        return after.value === value ? 'stores' : after.mod === before.mod ? 'keeps' : `${after.value}`;
      expect(refusal).to.match(new RegExp(says)).and.not.include('hunter');
      expect(after.rev, 'the revision after a refusal').to.equal(before.rev);
      return 'refuses';
    }

    for (const [index, [title, path, value, { says, refusedBy, keptBy }]] of CASES.entries())
      (index === 0 ? slow : long).it(`each writer has its verdict on ${title}`, async () => {
        const [actual, expected]: [Record<string, string>, Record<string, string>] = [{}, {}];
        for (const name of Object.keys(WRITERS) as WriterName[]) {
          actual[name] = await outcomeOf(WRITERS[name], path, value, says);
          expected[name] = refusedBy?.includes(name)
            ? 'refuses'
            : keptBy?.includes(name)
              ? 'keeps'
              : 'stores';
        }
        expect(actual).to.deep.equal(expected);
      });
  }),
);
