import { Ajv } from 'ajv';
import { expect } from 'chai';
import { stringify as stringifyYaml } from 'yaml';
import { Rng } from '../../../sim/core/rng.ts';
import { encodeBinaryValue } from '../../../src/wire/binary-value.ts';
import { long, slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { parseYamlAsJson } from '../../shared/yaml.ts';

type JsonObject = Readonly<Record<string, unknown>>;

const NAMES = ['a', 'b', 'тип', '404', 'no', 'x.y', 'two words', 'example.com/team', '/api'];
const STRINGS = ['', 'x', '50', '007', 'true', 'null', '{}', '[1]', '{"a":1}', 'Grüße 😀', ' a\nb\n'];
const LEAVES = [...STRINGS, encodeBinaryValue(Buffer.of(0xff)), 0, -7, 1.5, 1e21, true, false, null, null];

function isObject(value: unknown): value is JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function randomObject(rng: Rng, depth: number): JsonObject {
  const names = rng.shuffled(NAMES).slice(0, depth === 0 ? 4 : rng.between(0, 3));
  return Object.fromEntries(names.map(name => [name, randomValue(rng, depth + 1)]));
}

function randomValue(rng: Rng, depth: number): unknown {
  if (depth < 3 && rng.chance(0.35)) return randomObject(rng, depth);
  if (depth < 3 && rng.chance(0.2))
    return Array.from({ length: rng.between(0, 2) }, () => randomValue(rng, depth + 1));
  return rng.pick(LEAVES);
}

function mapMembers(object: JsonObject, convert: (member: unknown) => unknown): JsonObject {
  return Object.fromEntries(Object.entries(object).map(([name, member]) => [name, convert(member)]));
}

function schemaOf(value: unknown, requiresAll: boolean): JsonObject {
  if (!isObject(value))
    return { type: value === null ? 'null' : Array.isArray(value) ? 'array' : typeof value };
  const properties = mapMembers(value, member => schemaOf(member, requiresAll));
  const required = requiresAll ? Object.keys(value) : [];
  return {
    type: 'object',
    properties,
    additionalProperties: false,
    ...(required.length > 0 && { required }),
  };
}

/** Defaults of the same types, which differ from the value wherever they can. */
function defaultsOf(value: unknown): unknown {
  if (isObject(value)) return mapMembers(value, defaultsOf);
  if (Array.isArray(value)) return ['default'];
  return value === null ? null : { string: 'default', number: 99, boolean: !value }[typeof value as string];
}

/** Drops, adds or retypes a member. No string is retyped, because an unquoted value may stand for one. */
function mutated(rng: Rng, object: JsonObject): JsonObject {
  const [name, member] = rng.pick([...Object.entries(object), ['unknown', undefined] as const]);
  if (isObject(member) && rng.chance(0.7)) return { ...object, [name]: mutated(rng, member) };
  if (member === undefined || (typeof member !== 'string' && rng.chance(0.5)))
    return { ...object, [name]: 'wrong' };
  return Object.fromEntries(Object.entries(object).filter(([other]) => other !== name));
}

describe(
  'a random document',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    async function checkSeed(seed: number): Promise<void> {
      const rng = new Rng(seed);
      const client = cluster.client();
      const document = randomObject(rng, 0);
      const rules = (['required', 'types', 'none'] as const)[seed % 3];
      const schema = rules === 'none' ? undefined : schemaOf(document, rules === 'required');
      const [prefix, format] = [`/p${seed}/`, rng.pick(['yaml', 'json'])];
      const label = `seed ${seed}: ${JSON.stringify(document)}`;
      const importText = (text: string, ...flags: string[]) =>
        cluster.run(
          'import',
          cluster.write(`values.${format}`, text),
          '--prefix',
          prefix,
          '--prune',
          ...flags,
        );
      const print = (value: JsonObject) =>
        format === 'json' ? JSON.stringify(value) : stringifyYaml(value, { compat: 'yaml-1.1' });
      if (schema !== undefined) await client.setPolicy(prefix, { schema });

      const imported = await importText(print(document));
      expect(imported.status, `${label}\n${imported.err}`).to.equal(0);
      expect(await client.validate(prefix), label).to.deep.equal([]);

      const settings = client.settings(prefix, defaultsOf(document) as object);
      await settings.$ready;
      expect([{ ...settings }, settings.$problems], label).to.deep.equal([document, []]);
      settings.$close();

      const { out } = await cluster.run('export', prefix, '--format', format);
      const { rev } = await client.ping();
      expect((await importText(out)).status, label).to.equal(0);
      expect(await client.ping(), label).to.include({ rev });

      expect(format === 'json' ? JSON.parse(out) : parseYamlAsJson(out), label).to.deep.equal(document);

      if (schema !== undefined) {
        const edited = mutated(rng, document);
        const status = new Ajv().validate(schema, edited) ? 0 : 2;
        expect(await importText(print(edited)), `${label}\n${JSON.stringify(edited)}`).to.include({ status });
        await client.request('remove-policy', { prefix });
      }
      await client.close();
    }

    slow.it('is the same for import, validation, settings and export', () => checkSeed(3));

    long.it('is the same for them with a strict schema, a loose one and none', async function () {
      this.timeout(120_000);
      for (let seed = 4; seed <= 120; seed += 1) await checkSeed(seed);
    });
  }),
);
