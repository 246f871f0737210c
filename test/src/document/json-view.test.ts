import { types } from 'node:util';
import { expect } from 'chai';
import { Rng } from '../../../sim/core/rng.ts';
import { setRoomMaker } from '../../../src/document/heap-room.ts';
import { viewOfJson } from '../../../src/document/json-view.ts';
import { NoRoomError } from '../../../src/document/load-guard.ts';
import { parseValue } from '../../../src/document/parse-value.ts';
import { canonicalJson, jsonLengthOf } from '../../../src/schema/canonical-json.ts';
import { parseJson } from '../../../src/wire/json.ts';
import { policyWith, property, ruleOf } from '../schema/schemas.ts';

const NAMES = ['"a"', '"34"', '"0"', '"length"', '"__proto__"', '"toJSON"', '""', '"\\u0061"', '"]\\"}"'];
const SCALARS = [...NAMES, '0', '-1.5e3', 'true', 'null', '"\\\\"', '"ключ"', `"${'[x'.repeat(200)}"`];
const EDITS = ['', ...'[]{}",:\\ 0x\n\u00a0'];

function randomJson(rng: Rng, depth: number): string {
  if (depth === 0 || rng.chance(0.2)) return rng.pick(SCALARS);
  const spaced = (text: string) => rng.pick(['', '', ' ', '\r\n\t']) + text + rng.pick(['', '', ' ']);
  const values = Array.from({ length: rng.pick([0, 1, 3, 9]) }, () => spaced(randomJson(rng, depth - 1)));
  if (rng.chance(0.5)) return `[${spaced(values.join())}]`;
  return `{${spaced(values.map(value => `${spaced(rng.pick(NAMES))}:${value}`).join())}}`;
}

describe('a view of a JSON text', () => {
  it('has the members of the parsed text, in the same order', () => {
    for (let seed = 1; seed <= 200; seed += 1) {
      const text = ` ${randomJson(new Rng(seed), 4)}\n`;
      expect(JSON.stringify(viewOfJson(text)), `seed ${seed}`).to.equal(JSON.stringify(JSON.parse(text)));
    }
  });

  it('has the canonical text and the JSON length of the parsed text', () => {
    for (let seed = 1; seed <= 200; seed += 1) {
      const text = randomJson(new Rng(seed), 4);
      const [view, parsed] = [viewOfJson(text), JSON.parse(text)];
      expect({ text: canonicalJson(view), length: jsonLengthOf(view) }, `seed ${seed}`).to.deep.equal({
        text: canonicalJson(parsed),
        length: JSON.stringify(parsed).length,
      });
    }
  });

  it('accepts an edited text only if JSON.parse does', () => {
    for (let seed = 1; seed <= 3_000; seed += 1) {
      const rng = new Rng(seed);
      const valid = randomJson(rng, 2);
      const at = rng.pick([0, valid.length - 1, valid.length, rng.below(valid.length), valid.indexOf(',')]);
      const text = valid.slice(0, at) + rng.pick(EDITS) + valid.slice(at + rng.below(2));
      expect(JSON.stringify(viewOfJson(text)), `seed ${seed}`).to.equal(JSON.stringify(parseJson(text)));
    }
  });

  it('needs no stack for deep nesting', () => {
    expect(viewOfJson('['.repeat(100_000) + ']'.repeat(100_000))).to.have.length(1);
  });

  it('indexes a wide member only once', () => {
    const view = viewOfJson(`{"wide":[${Array(1_000).fill(0)}]}`) as { wide: unknown };
    expect(view.wide).to.equal(view.wide);
  });
});

describe('a value with very many lists', () => {
  const many = Array.from({ length: 17_000 }, (_, index) => [index]);
  const long = { text: 'x'.repeat(300) };
  const value = JSON.stringify({ many, twins: [long, long] });
  afterEach(() => setRoomMaker(() => true));

  it('is a view only where the heap has no room for it', () => {
    expect(types.isProxy(parseValue(value)), 'in a client').to.equal(false);
    for (const hasRoom of [true, false]) {
      setRoomMaker(() => hasRoom);
      expect(types.isProxy(parseValue(value))).to.equal(!hasRoom);
    }
  });

  it('is rejected if the heap has no room for the members of a very wide object either', () => {
    const objectOf = (member: unknown) =>
      JSON.stringify(Object.fromEntries(Array.from({ length: 20_000 }, (_, index) => [`k${index}`, member])));
    setRoomMaker(bytes => bytes <= 1_000_000);
    for (const member of [0, {}]) expect(() => parseValue(objectOf(member))).to.throw(NoRoomError);
    expect(parseValue(JSON.stringify([objectOf(0)])), 'names in a string').to.have.length(1);
    setRoomMaker(bytes => bytes <= 2_000_000);
    for (const member of [0, {}]) expect(parseValue(objectOf(member))).to.have.deep.property('k7', member);
  });

  it('may be nested as deeply in a view as in a parsed value', () => {
    const policy = policyWith(property({ uniqueItems: true }));
    const verdictAt = (depth: number, hasRoom: boolean) => {
      setRoomMaker(() => hasRoom);
      return ruleOf(policy, 'a', `["${'['.repeat(66_000)}",${'['.repeat(depth)}${']'.repeat(depth)}]`);
    };
    for (const depth of [1_500, 2_500, 3_500]) {
      const verdicts = { parsed: verdictAt(depth, true), view: verdictAt(depth, false) };
      expect(verdicts, `depth ${depth}`).to.deep.equal({ parsed: 'valid', view: 'valid' });
    }
  });

  it('gets the verdicts of a schema as a view', () => {
    setRoomMaker(() => false);
    const cases: [rules: object, verdict: string][] = [
      [{ required: ['many'], maxProperties: 2 }, 'valid'],
      [{ required: ['length'] }, 'required'],
      [{ properties: { many: { uniqueItems: true, items: { items: { maximum: 16_999 } } } } }, 'valid'],
      [{ properties: { many: { items: { items: { maximum: 16_998 } } } } }, 'maximum'],
      [{ properties: { many: { maxItems: 16_999 } } }, 'maxItems'],
      [{ properties: { twins: { uniqueItems: true } } }, 'uniqueItems'],
      [{ properties: { twins: { const: [long, long] } } }, 'valid'],
      [{ properties: { twins: { const: [long, {}] } } }, 'const'],
    ];
    for (const [rules, verdict] of cases)
      expect(ruleOf(policyWith(property(rules)), 'a', value), JSON.stringify(rules)).to.equal(verdict);
  });
});
