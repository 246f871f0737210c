/* A situation is what a request meets on a node: a large prefix of one kind of data, under one kind of policy. */
import { OUTLINE_NAME } from '../../../../config/document/outline.ts';
import { LIMITS } from '../../../../src/wire/limits.ts';
import type { RequestOf } from '../../../../src/wire/ops.ts';
import { txn } from './workload.ts';

/** The prefix of the policy. The workloads write below it too. */
export const PREFIX = '/k/';
/** All data of a situation lies below this. */
export const DATA_PREFIX = `${PREFIX}data/`;
/** The key that the schemas require. */
export const REQUIRED_KEY = `${PREFIX}name`;

type KeyValue = readonly [path: string, value: string];

const times = (count: number, entriesOf: (n: number) => KeyValue[]) =>
  Array.from({ length: count }, (_, n) => entriesOf(n)).flat();

/** The types of 50,000 members, which fill most of a request. */
function largeOutline(type: string): string {
  return JSON.stringify(Object.fromEntries(Array.from({ length: 50_000 }, (_, n) => [n.toString(36), type])));
}

/** Each kind takes up to half of a heap of 128 MiB, and several times as much once it is parsed or made a tree. */
const DATA = {
  'small nested keys': () => times(60_000, n => [[`s${n}/limits/cpu/max`, '1']]),
  'one object of many keys': () => times(100_000, n => [[`${n}`, '1']]),
  'deeply nested keys': () => times(5_000, n => [[`${n}${'/a'.repeat(100)}`, '1']]),
  // One such character makes the whole key take two bytes per character.
  'long keys of non-Latin text': () => times(25_000, n => [[`${n}/ж`.padEnd(1_000, 'k'), '1']]),
  'large JSON values': () => times(200, n => [[`${n}`, `{"list":[${Array(30_000).fill('{}')}]}`]]),
  'many outlines': () =>
    times(30_000, n => [
      [`s${n}/${OUTLINE_NAME}`, '{"a/b":{"name":"/a/b","type":"string"},"c":"null","d":"null"}'],
      [`s${n}/a/b`, '1'],
    ]),
  'large nested outlines': () =>
    times(12, n => [[`${'a/'.repeat(n)}${OUTLINE_NAME}`, largeOutline('array')]]),
} satisfies Record<string, () => KeyValue[]>;

type Settings = Omit<RequestOf<'set-policy'>, 'op' | 'prefix'>;
type SettingName = Exclude<keyof Settings, keyof RequestOf<'remove-policy'> | 'unset'>;

const schemaWith = (schema: object) => ({ schema: JSON.stringify(schema) });
const EVERY_OBJECT = { additionalProperties: { $ref: '#/$defs/object' } };
const RECIPIENTS = ['age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p'];

/** The policies that exercise each setting. A new setting does not compile until it has one. */
const POLICIES_BY_SETTING = {
  schema: {
    'a required key': schemaWith({ required: ['name'] }),
    'a rule that every object breaks': schemaWith({
      required: ['name'],
      properties: { data: { $ref: '#/$defs/object' } },
      $defs: { object: { required: ['absent'], ...EVERY_OBJECT } },
    }),
    'a condition on all values': schemaWith({
      required: ['name'],
      anyOf: [EVERY_OBJECT, { const: { data: {} } }],
      $defs: { object: { maxProperties: 1_000_000, unevaluatedProperties: { $ref: '#/$defs/object' } } },
    }),
    'a rule for each entry': schemaWith({
      properties: { data: { additionalProperties: { minProperties: 1 } } },
    }),
  },
  partial: { 'a partial schema': { ...schemaWith({ maxProperties: 1_000_000 }), partial: true } },
  keepVersions: { 'kept versions': { keepVersions: 2 } },
  keepLeased: { 'kept versions of leased keys': { keepVersions: 2, keepLeased: true } },
  sensitive: { 'sensitive keys': { ...schemaWith({ required: ['name'] }), sensitive: ['**'] } },
  encrypt: { 'encrypted members': { encrypt: ['data/*/list/*/password'], recipients: RECIPIENTS } },
  recipients: { 'recipients alone': { recipients: RECIPIENTS } },
  pinned: { 'pinned keys': { pinned: ['**'] } },
} satisfies Record<SettingName, Record<string, Settings>>;

export const POLICIES: Readonly<Record<string, Settings>> = Object.assign(
  {},
  ...Object.values(POLICIES_BY_SETTING),
);

export interface Situation {
  readonly data: keyof typeof DATA;
  /** A key of `POLICIES`. */
  readonly policy: string;
}

export const DATA_KINDS = Object.keys(DATA) as Situation['data'][];

export function allSituations(): Situation[] {
  return DATA_KINDS.flatMap(data => Object.keys(POLICIES).map(policy => ({ data, policy })));
}

/** The requests that write the data of a situation. */
export function writesOf(data: Situation['data']): object[] {
  const sets = DATA[data]().map(([path, value]) => ({ op: 'set', key: DATA_PREFIX + path, value }));
  const batchSize = Math.min(
    LIMITS.operations,
    Math.floor(LIMITS.line / Buffer.byteLength(JSON.stringify(sets.at(-1))) / 2) || 1,
  );
  return Array.from({ length: Math.ceil(sets.length / batchSize) }, (_, batch) =>
    txn(sets.slice(batch * batchSize, (batch + 1) * batchSize)),
  );
}
