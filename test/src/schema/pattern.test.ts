import { expect } from 'chai';
import { compileLinear, Pattern } from '../../../src/schema/pattern.ts';
import { Meter } from '../../../src/schema/work.ts';

describe('the pattern of a schema', () => {
  it('RE2 gets every pattern whose program is small enough, however it is repeated', () => {
    const sources = String.raw`^.{1,1000}$ (?:abc|def){500} ([{}()]{9}\(){100} (?<a>\p{L}\u{1F600}){1000} (a{30}){30,} ^(?:\w|\d|-|\.|:|@|=|,|;|~|%|#){1,1000}$`;
    for (const source of sources.split(' ')) expect(compileLinear(source), source).not.to.equal(undefined);
  });

  it('matches what JavaScript matches', function () {
    this.timeout(60_000);
    const sources = String.raw`^\s$ ^\S$ ^[\s]$ ^[^\s]$ ^[a\S]$ ^[^\S\n]$ ^.$ ^[.]$ ^\\s?$ ^[^]$ []|a ^\w$ ^\p{L}$ ^\u{1F600}$ a$`;
    const spaces = [...'\t\n\v\f\r \u00a0\u1680\u2000\u200a\u2028\u2029\u202f\u205f\u3000\ufeff'];
    const neighbours = spaces.flatMap(space =>
      [-1, 1].map(by => String.fromCharCode(space.charCodeAt(0) + by)),
    );
    const meter = new Meter();
    meter.removeLimit();
    for (const source of sources.split(' ')) {
      const [pattern, native] = [new Pattern(source), new RegExp(source, 'u')];
      for (const text of [...spaces, ...neighbours, ...'as.\\ü😀\u0085', 'a\n', '\\s'])
        expect(pattern.test(text, meter), `${source} ${JSON.stringify(text)}`).to.equal(native.test(text));
    }
  });
});
