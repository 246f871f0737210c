import { expect } from 'chai';
import { splitWords } from '../../../cli/program/split-words.ts';
import { protectJson } from '../../../cli/program/unquoted-json.ts';

describe('JSON as an argument at a prompt', () => {
  for (const json of [
    '{"host":"db","port":5432}',
    '["a", "b"]',
    `{ "it's": ["} # \\"", {}, 1.0] }`,
    '[1,  2]',
  ])
    it(`${json} is one argument, exactly as it was typed`, () => {
      const { line, warning } = protectJson(`@n1 set /c ${json} --ttl 5 # ["note"]`, { isTyped: true });
      expect(splitWords(line)).to.deep.equal(['@n1', 'set', '/c', json, '--ttl', '5']);
      expect(warning).to.equal(undefined);
    });

  it('raw requests, quoted text and other brackets are left alone', () => {
    for (const line of [
      '{"op":"txn", "then": [{"op":"get","key":"/a"}] }',
      '@n1 { "op":"set", "if": {"mod":1} }',
      `set /c '{"a": ["b"] }'`,
      'set /c "a [1, 2] b"',
      'get /c --address [::1]:7001',
      'set /c [a, b] --message "two names"',
      'set /c "open',
    ])
      for (const isTyped of [true, false])
        expect(protectJson(line, { isTyped })).to.deep.equal({ line, warning: undefined });
  });

  it('piped JSON stays as it is, and gets a warning wherever its first quote is', () => {
    for (const value of ['{"host":"db"}', '{ "host": "db" }', '[1, "a"]']) {
      const { line, warning } = protectJson(`set /c ${value}`, { isTyped: false });
      expect(line).to.equal(`set /c ${value}`);
      expect(warning, value).to.include('piped input');
    }
  });

  it('mistyped JSON gets a warning, since it loses its quotes', () => {
    for (const value of ['{"a":b}', "{'a':1}", '{"a":1', '["a"]x', '{host: "db"}', '{ a: [1], b: "c" }'])
      expect(protectJson(`set /c ${value}`, { isTyped: true }).warning, value).to.include('not valid JSON');
  });
});
