import { expect } from 'chai';
import { closestMatch, closestNodeId } from '../../../src/text/suggestions.ts';
import { jsonBytesOf, quoteJson, stringifyLong } from '../../../src/wire/json.ts';
import { escapeInvisible, isLongerThan, truncateText } from '../../../src/wire/text.ts';
import { withSeed } from '../../../tools/shared/random.ts';
import { slow } from '../../shared/long.ts';

describe('string helpers', () => {
  slow.it('isLongerThan measures a string in UTF-8 bytes', () =>
    withSeed(random => {
      for (let time = 0; time < 5_000; time += 1) {
        const text = random.text(['a', 'é', '€', '\u{1f600}'], 12);
        const limit = random.below(30);
        expect(isLongerThan(text, limit), `${text} ${limit}`).to.equal(Buffer.byteLength(text) > limit);
      }
    }),
  );

  it('a mistyped node id gets a suggestion only if exactly one id is similar', () => {
    expect(closestNodeId('n12', ['n1', 'n2', 'n3'])).to.equal(undefined);
    expect(closestNodeId('n13', ['n11', 'n2', 'west'])).to.equal('n11');
    expect(closestNodeId('wets', ['west', 'east'])).to.equal('west');
    expect(closestNodeId('n4', ['n1', 'n2', 'n3'])).to.equal(undefined);
    expect(closestNodeId('c', ['a'])).to.equal(undefined);
    expect(closestNodeId('north', ['south'])).to.equal(undefined);
  });

  it('invisible and control characters are shown as escapes', () => {
    expect(escapeInvisible('a\nb\u001b')).to.equal('a\\nb\\u001b');
    expect(escapeInvisible('/admin\u202e/bd\u200b\ufeff')).to.equal('/admin\\u202e/bd\\u200b\\ufeff');
    expect(escapeInvisible('a\u{e0061}')).to.equal('a\\udb40\\udc61');
    for (const text of ['', 'Größe 😀 עברית', '/app/日本']) expect(escapeInvisible(text)).to.equal(text);
  });

  it('long strings are encoded exactly as by JSON.stringify', () => {
    const longText = 'configuration '.repeat(200);
    for (const value of [longText, `${longText}\n"é"`, `${longText}\ud800`]) {
      const request = { op: 'set', 'a "key"': value, ttl: undefined, if: [{ mod: 3 }, undefined], on: true };
      for (const content of [request, [1, 2, request], { when: new Date(0), value }, value, null, undefined])
        expect(stringifyLong(content)).to.equal(JSON.stringify(content));
    }
  });

  it('the size of a string as JSON is counted in bytes', () => {
    for (const text of ['', 'a', '"\\', '\u0000\n', 'é\u2028', '\u{1f600}']) {
      expect(jsonBytesOf(text)).to.equal(Buffer.from(JSON.stringify(text)).length);
    }
  });

  slow.it('strings are quoted exactly as by JSON.stringify', () =>
    withSeed(random => {
      for (let unit = 0; unit < 0x300; unit += 1) {
        const text = `a${String.fromCharCode(unit)}`;
        expect(quoteJson(text)).to.equal(JSON.stringify(text));
      }
      const units = [
        'a',
        '"',
        '\\',
        '\n',
        '\u0000',
        '\u007f',
        '\u2028',
        'é',
        '\u{1f600}',
        '\ud800',
        '~',
        '[',
        ']',
      ];
      for (let time = 0; time < 5_000; time += 1) {
        const text = random.text(units, 6);
        expect(quoteJson(text)).to.equal(JSON.stringify(text));
      }
      for (let unit = 0; unit < 0x120; unit += 1) {
        const text = 'x'.repeat(2_048 + random.below(9_000));
        const position = random.below(text.length);
        const longText = `${text.slice(0, position)}${String.fromCharCode(unit)}${text.slice(position)}`;
        expect(quoteJson(longText)).to.equal(JSON.stringify(longText));
      }
    }),
  );

  it('a string is truncated with an ellipsis, never inside a character', () => {
    expect(truncateText('abc', 3)).to.equal('abc');
    expect(truncateText('abcd', 3)).to.equal('abc…');
    expect(truncateText('ab\u{1f600}', 3).isWellFormed()).to.equal(true);
  });
});

describe('the suggestion for a mistyped word', () => {
  const commands = ['get', 'set', 'list', 'remove', 'status', 'transfer-leader', 'grant', 'revoke'];

  it('a word with a typo gets a suggestion', () => {
    for (const [typed, suggestion] of [
      ['gte', 'get'],
      ['LIST', 'list'],
      ['lsit', 'list'],
      ['remvoe', 'remove'],
      ['removee', 'remove'],
      ['staus', 'status'],
      ['transferleader', 'transfer-leader'],
      ['grnat', 'grant'],
    ] as const) {
      expect(closestMatch(typed, commands), typed).to.equal(suggestion);
    }
  });

  it('no word is suggested if none is similar', () => {
    for (const typed of ['', 'x', 'delete', 'SELECT * FROM', 'é'])
      expect(closestMatch(typed, commands), typed).to.equal(undefined);
    expect(closestMatch('x'.repeat(1_000_000), commands)).to.equal(undefined);
  });
});
