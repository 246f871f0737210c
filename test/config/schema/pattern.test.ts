import { expect } from 'chai';
import { RE2JS } from 're2js';
import { compileLinear, Pattern } from '../../../config/schema/pattern.ts';
import { expandedAtomsOf } from '../../../config/schema/pattern-size.ts';
import { Meter } from '../../../config/schema/work.ts';
import { Rng } from '../../../sim/core/rng.ts';
import { slow } from '../../shared/long.ts';
import { fakeRoom, resetRoom } from '../../shared/room.ts';

describe('the pattern of a schema', () => {
  slow.it('RE2 gets every pattern whose program is small enough, however it is repeated', () => {
    const sources = String.raw`^.{1,1000}$ (?:abc|def){500} ([{}()]{9}\(){100} (?<a>\p{L}\u{1F600}){1000} (a{30}){30,} ^(?:\w|\d|-|\.|:|@|=|,|;|~|%|#){1,1000}$ ^(?:[a-z0-9]+-?)+\.example\.com:\d{2,5}/[^\[]*$`;
    for (const source of sources.split(' ')) expect(compileLinear(source), source).not.to.equal(undefined);
  });

  it('a pattern that may be large gets RE2 only if the heap has room to compile it', () => {
    const source = `^(?:(?:${[...'abcdefghijklmnopqrstuvwxyz0123456789'].join('|')}|%20){1,500}-?)+$`;
    expect(compileLinear(source)).not.to.equal(undefined);
    fakeRoom(() => false);
    try {
      expect(compileLinear(source)).to.equal(undefined);
      expect(compileLinear('^.{1,1000}$')).not.to.equal(undefined);
    } finally {
      resetRoom();
    }
  });

  slow.it(
    'a repeated Unicode property gets no table for each repetition, and keeps its size and meaning',
    () => {
      const source = String.raw`^[\p{L}\p{N} _-]{1,400}$`;
      const plain = RE2JS.compile(source);
      const linear = compileLinear(source);
      expect(plain.re2()).to.have.property('onepass').that.is.an('object');
      expect(linear?.expression.re2()).to.have.property('onepass', null);
      expect(linear?.size).to.equal(plain.programSize());
      const pattern = new Pattern(source);
      expect(
        ['Аня 1', '', 'a!', '!a', 'a'.repeat(401)].filter(text => pattern.test(text, new Meter())),
      ).to.eql(['Аня 1']);
    },
  );

  it('such a pattern may end in a quotation', () => {
    for (const ending of String.raw`\Qa \Qa\E \\Qa \Qa\\E\Q`.split(' ')) {
      const source = String.raw`^\p{L}{9}${ending}`;
      expect(compileLinear(source)?.size, source).to.equal(RE2JS.compile(source).programSize());
    }
  });

  slow.it('the estimate counts the captures of a repeated choice', () => {
    const source = '(a|b){0,1000}';
    expect(expandedAtomsOf(source)).to.be.at.least(RE2JS.compile(source).programSize());
  });

  it('a pattern with a backreference may repeat a choice of very many captures', () => {
    const pattern = new Pattern(String.raw`^(\d)(?:${'(a)|'.repeat(2_000)}€)*\1$`);
    const meter = Object.assign(new Meter(), { runWithTimeout: (run: () => boolean) => run() });
    expect(['1a€1', '1€2', '22'].filter(text => pattern.test(text, meter))).to.eql(['1a€1', '22']);
  });

  it('hundreds of groups need no child process', () => {
    const meter = Object.assign(new Meter(), { runWithTimeout: () => 'in process' });
    for (const source of [
      `${'(?:'.repeat(600)}a+${')'.repeat(600)}`,
      `${'(?:a'.repeat(600)}${')?'.repeat(600)}`,
      '(a)?[(]?\\(?'.repeat(600),
      `(?:(?:${'.|'.repeat(2_000)})?${'()'.repeat(1_000)}\\1)*`,
    ])
      expect(new Pattern(source).test('x€', meter)).to.equal('in process');
  });

  it('a pattern without backreferences may repeat very many captures', () => {
    const words = Array.from({ length: 800 }, (_, index) => `(x${index})`).join('|');
    const pattern = new Pattern(String.raw`^(?:,(?:${words}|(?<name>[(]\()(?<!a>)(?=,)))*$`);
    const meter = Object.assign(new Meter(), { runWithTimeout: (run: () => boolean) => run() });
    const matching = [',x1,x799', ',x800', ',((,x0', ',?(,x0', ',(('].filter(text =>
      pattern.test(text, meter),
    );
    expect(matching).to.eql([',x1,x799', ',((,x0']);
  });

  it('a long pattern matches even if the heap is short', () => {
    const pattern = new Pattern(`^(?:${'1[.]0\\.1|'.repeat(600)}ж+)$`);
    const meter = Object.assign(new Meter(), { runWithTimeout: (run: () => boolean) => run() });
    fakeRoom(() => false);
    try {
      expect(pattern.test('ж', meter)).to.equal(true);
    } finally {
      resetRoom();
    }
  });

  slow.it('the estimate is never far below the size of the program', () => {
    const parts = String.raw`a b . \d | ( (?: ) ) ) [ ] [^ \[ \( \Q \E \b ^ * ? {0,} {0} {9} {1,30} {30,} (?i) (a|b) \p{L}`;
    let compiled = 0;
    for (let seed = 1; seed <= 1_000; seed += 1) {
      const rng = new Rng(seed);
      const text = () =>
        Array.from({ length: rng.pick([1, 2, 5]) }, () => rng.pick(parts.split(' '))).join('');
      const source = `(?:abcdefghijklmnop${text()})${rng.pick(['', text()])}{30}${text()}`;
      let size: number;
      try {
        size = RE2JS.compile(source).programSize();
      } catch {
        continue;
      }
      compiled += 1;
      expect(size, source).to.be.at.most(5 * expandedAtomsOf(source));
    }
    expect(compiled).to.be.above(100);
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
