import { expect } from 'chai';
import { describePosition, findJsonFault } from '../../../src/text/json-fault.ts';
import { parseRequestLine } from '../../../src/wire/request-line.ts';
import { withSeed } from '../../../tools/shared/random.ts';
import { long } from '../../shared/long.ts';

describe('explaining invalid JSON', () => {
  const faults: [title: string, text: string, at: number, reason: string][] = [
    ['a comma at the end of an object', '{"op":"get","key":"/a",}', 22, 'trailing comma'],
    ['a comma at the end of a list', '[1, 2 , ]', 6, 'trailing comma'],
    ['a curly quote', '{“op”:1}', 1, 'this quote is “ (U+201C), but JSON accepts only "'],
    ['a single quote', "{'op':1}", 1, "this quote is ' (U+0027)"],
    ['a byte-order mark', '\ufeff{"op":1}', 0, 'an invisible byte-order mark (U+FEFF)'],
    ['a space that does not break', '{"op":\u00a01}', 6, 'an invisible character (U+00A0)'],
    ['a character without width', '{"op"\u200b:1}', 5, 'an invisible character (U+200B)'],
    ['a name without quotes', '{op:1}', 1, 'a name in "double quotes" belongs here'],
    ['a missing comma', '{"a":1 "b":2}', 7, 'a comma is missing'],
    ['a missing colon', '{"a" 1}', 5, 'a colon is missing'],
    ['a missing value', '{"a":}', 5, 'the value before it is missing'],
    ['a missing bracket', '{"a":[1', 7, 'the closing ] is missing'],
    ['a wrong bracket', '{"a":1]', 6, 'does not match the opening one'],
    ['a missing quote', '{"a":"b}', 5, 'has no closing quote'],
    ['a path of Windows', '{"a":"C:\\data"}', 8, 'a backslash in a string must be escaped'],
    ['a tab in a text', '{"a":"b\tc"}', 7, 'must be written as \\n or \\t'],
    ['a number with a zero in front', '{"a":007}', 5, 'not a valid JSON number'],
    ['a number that begins with a point', '{"a":.5}', 5, 'not a valid JSON number'],
    ['a comment', '{"a":1} // b', 8, 'JSON has no comments'],
    ['a comment in an object', '{\n  // b\n  "a":1}', 4, 'JSON has no comments'],
    ['a comment before it', '// b', 0, 'JSON has no comments'],
    ['a word of another language', '{"a":None}', 5, 'a string needs "double quotes"'],
    ['nothing', '', 0, 'a value is missing'],
  ];
  for (const [title, text, position, reason] of faults)
    it(`${title} is explained at its position`, () => {
      expect(() => JSON.parse(text)).to.throw();
      const fault = findJsonFault(text);
      expect(fault).to.include({ at: position });
      expect(fault?.reason).to.include(reason);
    });

  long.it('findJsonFault reports an error for exactly the inputs that JSON.parse rejects', () =>
    withSeed(random => {
      const parts = [
        '{',
        '}',
        '[',
        ']',
        ',',
        ':',
        '"a"',
        '"\\u00e4"',
        '1',
        '-0.5e+7',
        'true',
        'null',
        ' ',
        '\\',
      ];
      for (let iteration = 0; iteration < 5_000; iteration += 1) {
        const text = random.text(parts, 8);
        let isJson = true;
        try {
          JSON.parse(text);
        } catch {
          isJson = false;
        }
        expect(findJsonFault(text) === undefined, text).to.equal(isJson);
      }
    }),
  );

  it('a position is given as line and character, counted from 1', () => {
    expect(describePosition('{"😀":x}', 6)).to.equal('character 6');
    expect(describePosition('{\n  "a": x\n}', 9)).to.equal('line 2, character 8');
  });

  it('a node explains invalid JSON without repeating a password', () => {
    const errorFor = (line: string) => {
      const read = parseRequestLine(line, 8);
      return 'failure' in read ? read.failure.message : '';
    };
    expect(errorFor('{"op":"get","key":"/a",}')).to.match(/ is not JSON at character 23: trailing comma/);
    expect(errorFor('\ufeff{"op":"ping"}')).to.match(/^"\\ufeff\{.* at character 1: an invisible byte-order/);
    expect(errorFor('hi')).to.equal('"hi" is not JSON: send one JSON object per line, or the word help');
    expect(errorFor('get /a')).to.equal(
      '"get /a" is not JSON: write it as in {"op":"get","key":"/app/db"}; send help for a list of operations',
    );
    const secret = errorFor('{"op":"auth","user":"me","password":"hunter\\2"}');
    expect(secret).to.include('the line is not JSON at character 44').and.not.include('hunter');
  });
});
