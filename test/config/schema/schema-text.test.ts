import { expect } from 'chai';
import { checkSchema } from '../../../config/schema/schema-admission.ts';
import { checkSchemaText } from '../../../config/schema/schema-text.ts';
import { runToCompletion } from '../../../server/state/work.ts';
import { long, slow } from '../../shared/long.ts';
import { property } from './schemas.ts';

const problemOf = (schema: object) => runToCompletion(checkSchema(JSON.stringify(schema)));

describe('the check of a new schema', function () {
  this.timeout(60_000);

  it('reports all problems with their lines, in the order of the text', () => {
    const text = `{
      "properties": {
        "size": { "type": "integer", "maximum": 500 },
        "mode": { "type": "int",
                  "maximun": 5 },
        "size": { "description": "rows", "description": "rows per page" }
      },
      "required": "size"
    }`;
    expect(runToCompletion(checkSchemaText(text)).problems).to.deep.equal([
      'line 4, at /properties/mode/type: "type" must be one of array, boolean, integer, null, number, object, string, or a list of them',
      'line 5, at /properties/mode/maximun: "maximun" is not a keyword; use "maximum", or remove it',
      'line 6, at /properties/size: "size" is repeated, and replaces the one on line 3; merge the two',
      'line 8, at /required: "required" must be a list of names',
    ]);
  });

  it('accepts annotations and vendor keywords, and lists those that have no effect', () => {
    const text = `{ "$schema": "http://json-schema.org/draft-07/schema#", "title": "shop", "properties": {
      "a": { "form": true, "note": "text", "x-type": "integer" },
      "b": { "form": true, "type": "string", "maximum": 5, "format": "color" },
      "c": { "unevaluatedProperties": false, "writeOnly": true } } }`;
    expect(runToCompletion(checkSchemaText(text))).to.deep.equal({
      problems: [],
      ignored: [
        '"form" (line 2 and 1 more)',
        '"note" (line 2)',
        '"x-type" (line 2)',
        '"maximum" without the type number (line 3)',
        '"format" "color" (line 3)',
        '"unevaluatedProperties" in draft 7 (line 4)',
        '"writeOnly" (line 4)',
      ],
    });
  });

  const refused: [schema: object, message: string][] = [
    [property({ Type: 'string' }), 'use "type"'],
    [property({ ref: '#' }), 'use "$ref"'],
    [{ additionalproperty: false, aditionalProperties: false }, 'use "additionalProperties"'],
    [property({ maximum: '5' }), '"maximum" must be a number'],
    [property({ type: { toString: 1 } }), '"type" must be one of'],
    [property({ $ref: 'https://schema.example/a.json' }), 'nothing is fetched'],
    [property({ $ref: '#/$defs/none' }), 'points to nothing'],
    [{ allOf: [{ $ref: '#' }] }, 'leads back to itself'],
    [property({ pattern: '(' }), 'is invalid'],
    [{ properties: [] }, 'must be an object'],
    [property('string'), 'expected a schema'],
  ];
  for (const [schema, message] of refused)
    it(`refuses ${JSON.stringify(schema)}`, () => {
      expect(problemOf(schema)).to.include(message);
    });

  it('refuses a constant that is nested too deeply for the stack', () => {
    const constant = '['.repeat(100_000) + ']'.repeat(100_000);
    expect(runToCompletion(checkSchema(`{"const":${constant}}`))).to.include('levels deep');
  });

  long.it('accepts the keywords and shapes that a legacy schema could not have', () => {
    const newer = [
      { required: ['a'] },
      { type: 'array' },
      { 'x-order': 1 },
      property({ type: 'object', minProperties: 1 }),
      property({ type: 'string', format: 'uri' }),
      property({ maximum: 5 }),
      property({ anyOf: [{ const: 'none' }, { maximum: 5 }] }),
      property({ $ref: '#' }),
      property({ type: 'string', pattern: '(a)\\1' }),
      property({ type: 'array', items: [true] }),
      property({ type: 'number', minimum: 1, exclusiveMinimum: true }),
      property({ if: { const: 1 } }),
      property({ anyOf: Array(64).fill({ const: 1 }) }),
      { properties: { ['a/'.repeat(33)]: true } },
    ];
    for (const schema of newer) {
      expect(problemOf(schema), JSON.stringify(schema)).to.equal(undefined);
    }
  });

  slow.it('accepts unusual schemas that stored policies may have', () => {
    const older = [
      property({ type: 'integer', anyOf: [{ maximum: 5 }, { minimum: 9 }] }),
      property({ allOf: [{ type: 'object' }, { required: ['b'] }] }),
      property({ type: 'string', pattern: '^[\\w\\_]+$' }),
      { $schema: 'urn:other', description: 5, $defs: { unused: { maximun: [] } } },
      { $defs: { '100%': true }, ...property({ $id: 'a.json', $ref: '#/$defs/100%' }) },
    ];
    for (const schema of older) expect(problemOf(schema)).to.equal(undefined);
  });
});
