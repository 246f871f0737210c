import { expect } from 'chai';
import { stringify as stringifyYaml } from 'yaml';
import { planDocument } from '../../../../cli/documents/document-edit.ts';
import { readDocument } from '../../../../cli/documents/prefix-document.ts';
import type { Client } from '../../../../client/client.ts';
import { OUTLINE_NAME } from '../../../../config/document/outline.ts';
import { Rng } from '../../../../sim/core/rng.ts';
import { encodeBinaryValue } from '../../../../src/wire/binary-value.ts';
import { plainKeysOf } from '../../../shared/documents.ts';
import { long, sampleSeeds, slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { parseYamlAsJson } from '../../../shared/yaml.ts';

type Json = Readonly<Record<string, unknown>>;

const PLAIN_NAMES = ['a', 'b', 'c', 'тип'];
/** Every way in which a name can collide with the path of another. */
const ODD_NAMES = [
  'a/b',
  'a/b/c',
  '/a',
  'a/',
  '/',
  '',
  'b//c',
  '%2F',
  'x.io/y',
  '<<',
  'no',
  '__proto__',
  OUTLINE_NAME,
];
/** These collide with nothing, so two documents store them at the same paths. */
const MERGED_NAMES = [...PLAIN_NAMES, 'x.io/y', '/api/'];
const STRINGS = [
  '',
  'x',
  '3.10',
  '007',
  'True',
  'no',
  'null',
  '{}',
  '[1]',
  '{"a":1}',
  'Grüße 😀',
  ' a\r\nb\n',
];
const LEAVES = [...STRINGS, encodeBinaryValue(Buffer.of(0xff)), 0, -7, 1.5, 1e21, true, false, null, null];

function isObject(value: unknown): value is Json {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function isObjectText(value: unknown): boolean {
  return typeof value === 'string' && value.startsWith('{');
}

function randomObject(rng: Rng, names: readonly string[], leaves: readonly unknown[], depth = 0): Json {
  const randomValue = (level: number): unknown => {
    if (level < 3 && rng.chance(0.45)) return randomObject(rng, names, leaves, level);
    if (level < 3 && rng.chance(0.15))
      return Array.from({ length: rng.between(0, 2) }, () => randomValue(level + 1));
    return rng.pick(leaves);
  };
  const chosen = rng.shuffled(names).slice(0, depth === 0 ? rng.between(2, 6) : rng.between(0, 3));
  return Object.fromEntries(chosen.map(name => [name, randomValue(depth + 1)]));
}

function mapMembers(object: Json, convert: (member: unknown) => unknown): Json {
  return Object.fromEntries(Object.entries(object).map(([name, member]) => [name, convert(member)]));
}

function merge(base: unknown, top: unknown): unknown {
  if (!isObject(base) || !isObject(top)) return top;
  return {
    ...base,
    ...Object.fromEntries(Object.entries(top).map(([name, value]) => [name, merge(base[name], value)])),
  };
}

/** The document with a member as it is in another, which may lack it. */
function withMemberOf(document: Json, name: string, other: Json): Json {
  const { [name]: _, ...rest } = document;
  return name in other ? { ...rest, [name]: other[name] } : rest;
}

/** A schema that only this document meets. */
function schemaOf(value: unknown): Json {
  if (!isObject(value)) return { const: value };
  const required = Object.keys(value);
  return { type: 'object', properties: mapMembers(value, schemaOf), additionalProperties: false, required };
}

/** Defaults of the same types, which differ from the value wherever they can. */
function defaultsOf(value: unknown): unknown {
  if (isObject(value)) return mapMembers(value, defaultsOf);
  if (Array.isArray(value)) return ['default'];
  return value === null ? null : { string: 'default', number: 99, boolean: !value }[typeof value as string];
}

describe(
  'export, settings and the schema',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let client: Client;
    beforeEach(() => {
      client = cluster.client();
    });

    async function clear(): Promise<void> {
      await client.request('remove', { prefix: '/' });
    }

    /** Resolves with what the command has printed on standard error. */
    async function succeed(...args: string[]): Promise<string> {
      const { status, err } = await cluster.run(...args);
      expect(status, `${args.join(' ')}: ${err}`).to.equal(0);
      return err;
    }

    function importInto(prefix: string, document: Json, rng: Rng, ...flags: string[]): Promise<string> {
      const file = rng.chance(0.5)
        ? cluster.write(
            'values.yaml',
            stringifyYaml(document, { compat: 'yaml-1.1', doubleQuotedAsJSON: true }),
          )
        : cluster.write('values.json', JSON.stringify(document));
      return succeed('import', file, '--prefix', prefix, ...flags);
    }

    async function exported(prefix: string, format: 'json' | 'yaml' = 'json'): Promise<Json> {
      const { out } = await cluster.run('export', prefix, '--format', format);
      return format === 'json' ? JSON.parse(out) : parseYamlAsJson(out);
    }

    async function expectSeen(
      prefix: string,
      document: Json,
      defaults: Json,
      message: string,
    ): Promise<void> {
      const settings = client.settings(prefix, defaults);
      await settings.$ready;
      settings.$close();
      expect({ ...settings }, `settings, ${message}`).to.deep.equal(document);
      await client.setPolicy(prefix, { schema: { const: document } });
      expect(await client.validate(prefix), `schema, ${message}`).to.deep.equal([]);
      await client.removePolicy(prefix);
    }

    async function expectExactly(prefix: string, document: Json, message: string): Promise<void> {
      expect(await exported(prefix), `export, ${message}`).to.deep.equal(document);
      // These defaults say nothing about types or names.
      await expectSeen(
        prefix,
        document,
        mapMembers(document, member => (isObject(member) ? {} : null)),
        message,
      );
    }

    async function checkRoundTrip(seed: number): Promise<void> {
      const rng = new Rng(seed);
      const document = randomObject(rng, [...PLAIN_NAMES, ...ODD_NAMES], LEAVES);
      // Ajv, which checks that a schema is valid, does not support a property named __proto__.
      const hasSchema = rng.chance(0.5) && !JSON.stringify(document).includes('__proto__');
      if (hasSchema) await client.setPolicy('/p/', { schema: schemaOf(document) });
      expect(await importInto('/p/', document, rng), `seed ${seed}`).to.equal('');
      expect(await exported('/p/', 'yaml'), `seed ${seed}`).to.deep.equal(document);
      await importInto('/p/', await exported('/p/'), rng, '--prune', '--compare');
      await expectExactly('/p/', document, `seed ${seed}`);
      await clear();
    }

    function replacesValueByObject(target: Json, source: Json): boolean {
      return Object.entries(source).some(([name, member]) => {
        if (!isObject(member) || !Object.hasOwn(target, name)) return false;
        const old = target[name];
        return !isObject(old) || replacesValueByObject(old, member);
      });
    }

    /** Applies random commands to two exact documents, and the same changes to plain objects. */
    async function checkExactChanges(seed: number): Promise<void> {
      const rng = new Rng(seed);
      const random = () => randomObject(rng, MERGED_NAMES, LEAVES);
      let [source, target] = [random(), random()];
      await importInto('/s/', source, rng);
      await importInto('/p/', target, rng);
      const versions: { rev: number; document: Json }[] = [];
      for (let step = 0; step < 8; step += 1) {
        versions.push({ rev: (await client.ping()).rev, document: target });
        const { rev, document: past } = rng.pick(versions);
        const name = rng.pick(PLAIN_NAMES);
        const hasKeys = (document: Json) => (document[name] ?? null) !== null;
        const next = random();
        const commands: Record<string, () => Promise<unknown>> = {
          async import() {
            await importInto('/p/', next, rng);
            return merge(target, next);
          },
          async prune() {
            await importInto('/p/', next, rng, '--prune');
            return next;
          },
          async edit() {
            const origin = await readDocument(client, '/p/', { format: 'json' });
            await (await planDocument(client, origin, JSON.stringify(next))).plan.apply();
            return next;
          },
          async set() {
            if (typeof target[name] !== 'string') return target;
            await client.set(`/p/${name}`, '1.10');
            return { ...target, [name]: '1.10' };
          },
          async promote() {
            source = next;
            await importInto('/s/', source, rng, '--prune');
            expect(await succeed('promote', '/s/', '/p/')).to.match(
              replacesValueByObject(target, source) ? /^[^\n]*warning: an object replaces[^\n]*\n$/ : /^$/,
            );
            return merge(target, source);
          },
          async promoteAllBut() {
            await succeed('promote', '/s/', '/p/', '--prune', '--exclude', name);
            return withMemberOf(source, name, target);
          },
          async promoteOne() {
            if (!hasKeys(source)) return target;
            await succeed('promote', `/s/${name}`, `/p/${name}`, '--prune');
            return withMemberOf(target, name, source);
          },
          async rollback() {
            await succeed('rollback', '/p/', '--rev', String(rev));
            return past;
          },
          async rollbackOne() {
            if (!hasKeys(past)) return target;
            await succeed('rollback', `/p/${name}`, '--rev', String(rev));
            return withMemberOf(target, name, past);
          },
          async move() {
            if (!hasKeys(target)) return target;
            await succeed('move', `/p/${name}`, `/p/moved${step}`);
            return { ...withMemberOf(target, name, {}), [`moved${step}`]: target[name] };
          },
        };
        const [command, run] = rng.pick(Object.entries(commands));
        target = (await run()) as Json;
        await expectExactly('/p/', target, `seed ${seed}, step ${step}: ${command} ${name}`);
      }
      await clear();
    }

    /** Imports the keys of a document without outlines, from an export. */
    async function importKeys(prefix: string, document: Json, replacesAll: boolean): Promise<string> {
      if (replacesAll) await client.request('remove', { prefix });
      const lines = [...plainKeysOf(document)].map(([path, value]) =>
        JSON.stringify({ key: prefix + path, value }),
      );
      return succeed('import', cluster.write('keys.ndjson', lines.join('\n')));
    }

    /** Changes a prefix without outlines, in which placeholders and JSON objects may hide keys. */
    async function checkPlainChanges(seed: number): Promise<void> {
      const rng = new Rng(seed);
      const random = () => ({
        c: 'c',
        ...randomObject(rng, ['a', 'b'], ['x', 'y', 1, true, '{}', '{"b":"z"}']),
      });
      // An export prints an object that is stored as one value as its text.
      const parseObjects = (value: unknown): unknown =>
        isObject(value)
          ? mapMembers(value, parseObjects)
          : isObjectText(value)
            ? JSON.parse(String(value))
            : value;
      const revs: number[] = [];
      for (let step = 0; step < 6; step += 1) {
        const message = `seed ${seed}, step ${step}`;
        const file = random();
        const command = rng.pick(step === 0 ? ['import'] : ['import', 'promote', 'rollback']);
        const prunes = rng.chance(0.3) ? ['--prune'] : [];
        let err: string;
        if (command === 'import') err = await importKeys('/p/', file, prunes.length > 0);
        else if (command === 'rollback')
          err = await succeed('rollback', '/p/', '--rev', String(rng.pick(revs)));
        else {
          await importKeys('/s/', file, true);
          err = await succeed('promote', '/s/', '/p/', ...prunes);
        }
        revs.push((await client.ping()).rev);
        // Do as the warning says, so that the next command starts from a document without hidden keys.
        for (const [, key] of err.matchAll(/warning: "(.*?)" hides/g)) await client.remove(key as string);
        // The warning of a replaced value concerns only lower layers, and there are none.
        if (/warning: (?!an object replaces)/.test(err)) continue;
        const document = parseObjects(await exported('/p/')) as Json;
        await expectSeen('/p/', document, defaultsOf(document) as Json, message);
        if (command !== 'rollback') expectLeavesIn(document, file, message);
      }
      await clear();
    }

    function expectLeavesIn(document: unknown, file: unknown, message: string): void {
      if (isObject(file))
        for (const name of Object.keys(file))
          expectLeavesIn((document as Json | undefined)?.[name], file[name], message);
      else if (!isObjectText(file)) expect(document, message).to.deep.equal(file);
    }

    const properties = [
      ['see the file that was imported', checkRoundTrip, 100],
      ['see the expected document after each change of an exact one', checkExactChanges, 25],
      ['agree after an import, promotion or rollback that gave no warning', checkPlainChanges, 30],
    ] as const;
    for (const [title, check, seeds] of properties) {
      slow.it(title, () => check(1));
      long.it(`${title}, for more seeds`, async function () {
        this.timeout(600_000);
        for (const seed of sampleSeeds(2, seeds, Math.ceil(seeds / 3))) await check(seed);
      });
    }
  }),
);
