import { expect } from 'chai';
import { closestMatch, closestNodeId } from '../../../src/text/suggestions.ts';
import { jsonBytesOf } from '../../../src/wire/json.ts';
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

  it('the size of a string as JSON is counted in bytes', () => {
    for (const text of ['', 'a', '"\\', '\u0000\n', 'é\u2028', '\u{1f600}']) {
      expect(jsonBytesOf(text)).to.equal(Buffer.from(JSON.stringify(text)).length);
    }
  });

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
