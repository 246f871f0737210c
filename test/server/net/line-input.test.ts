import { once } from 'node:events';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect } from 'chai';
import split2 from 'split2';
import { Account } from '../../../server/memory/ledger.ts';
import { LineBuffer, LineInput, WholeLineStream } from '../../../server/net/line-input.ts';
import { withSeed } from '../../../tools/shared/random.ts';
import { long, slow } from '../../shared/long.ts';

/** The combined output for these packets, and the framing error that ends it, if any. */
function splitPackets(packets: readonly Buffer[], limit: number, budget?: Account) {
  const chunks: Buffer[] = [];
  const lines = new LineBuffer(chunk => chunks.push(chunk), limit, budget);
  for (const packet of packets) lines.receive(packet);
  lines.end();
  return { chunks, text: Buffer.concat(chunks).toString('latin1'), fault: lines.fault };
}

const VALID_INPUT = Buffer.from('ab\n\n\u{1f600}é\r\n{"a":"€"}\nlast');
const INVALID_UTF8 = Buffer.concat([
  Buffer.from('ok\né\n'),
  Buffer.from([0x61, 0xc3, 0x0a]),
  Buffer.from('never\n'),
]);
const OVERLONG_LINES = Buffer.from('1234567890\n12345678901\nnever\n');

describe('splitting received bytes into lines', () => {
  it('lines are reported as ASCII only if every byte is, also before a fault', () => {
    const seen: [string, boolean][] = [];
    const lines = new LineBuffer((chunk, isAsciiOnly) => seen.push([chunk.toString(), isAsciiOnly]), 100);
    for (const packet of [Buffer.from('a\nb\n'), Buffer.from('a\né\n'), INVALID_UTF8]) lines.receive(packet);
    expect(seen).to.deep.equal([
      ['a\nb\n', true],
      ['a\né\n', false],
      ['ok\n', true],
      ['é\n', false],
    ]);
  });

  it('lines are the same wherever packets are split, and no chunk ends inside a character', () => {
    for (let a = 0; a <= VALID_INPUT.length; a += 1) {
      for (let b = a; b <= VALID_INPUT.length; b += 1) {
        const packets = [VALID_INPUT.subarray(0, a), VALID_INPUT.subarray(a, b), VALID_INPUT.subarray(b)];
        const { chunks, text, fault } = splitPackets(packets, 100);
        expect([text, fault]).to.deep.equal([VALID_INPUT.toString('latin1'), undefined]);
        for (const chunk of chunks.slice(0, -1)) expect(chunk.at(-1)).to.equal(0x0a);
      }
    }
    const bytewise = splitPackets(
      [...VALID_INPUT].map(byte => Buffer.from([byte])),
      100,
    );
    expect(bytewise.text).to.equal(VALID_INPUT.toString('latin1'));
  });

  it('input ends after the last valid line before a framing error, wherever packets are split', () => {
    for (const [bytes, validPrefix, expected] of [
      [INVALID_UTF8, 'ok\n\u00c3\u00a9\n', 'BAD_ENCODING'],
      [OVERLONG_LINES, '1234567890\n', 'LINE_TOO_LONG'],
    ] as const) {
      for (let a = 0; a <= bytes.length; a += 1) {
        for (let b = a; b <= bytes.length; b += 1) {
          const packets = [bytes.subarray(0, a), bytes.subarray(a, b), bytes.subarray(b)];
          const { text, fault } = splitPackets(packets, 10);
          expect([text, fault], `${a} ${b}`).to.deep.equal([validPrefix, expected]);
        }
      }
    }
  });

  slow.it('random input yields the same lines whether it arrives in one packet or in many', () =>
    withSeed(random => {
      for (let time = 0; time < 300; time += 1) {
        const bytes = Buffer.from(random.text(['a', 'é', '\u{1f600}', '\n', '\r', ' '], 200));
        const packets: Buffer[] = [];
        for (let index = 0; index < bytes.length;) {
          const to = index + 1 + random.below(20);
          packets.push(bytes.subarray(index, to));
          index = to;
        }
        const unfragmented = splitPackets([bytes], 40);
        const fragmented = splitPackets(packets, 40);
        expect([fragmented.text, fragmented.fault]).to.deep.equal([unfragmented.text, unfragmented.fault]);
        const lines = bytes.toString('latin1').split('\n');
        const isLong = lines.some(line => line.length > 40);
        expect(unfragmented.fault).to.equal(isLong ? 'LINE_TOO_LONG' : undefined);
        if (!isLong) expect(unfragmented.text).to.equal(bytes.toString('latin1'));
      }
    }),
  );

  it('partial lines share a memory budget, and release their share when their connection closes', () => {
    const budget = new Account(50_000);
    const longLine = Buffer.alloc(40_000, 'x');
    const first = new LineBuffer(() => {}, 100_000, budget);
    first.receive(longLine);
    first.receive(longLine.subarray(0, 10_000));
    const rejected = splitPackets([longLine, longLine.subarray(0, 10_000)], 100_000, budget);
    expect(rejected).to.include({ fault: 'BUSY', text: '' });
    const shortLine = splitPackets([longLine.subarray(0, 10_000), Buffer.from('\n')], 100_000, budget);
    expect(shortLine.fault).to.equal(undefined);
    first.takePartial();
    expect(budget.reserve(50_000)).to.equal(true);
    expect(budget.reserve(1)).to.equal(false);
  });

  it('partial lines of a trusted sender do not count towards the budget', () => {
    const budget = new Account(30_000);
    const lines = new LineBuffer(() => {}, 40_000, budget);
    lines.receive(Buffer.alloc(35_000, 'x'));
    expect(budget.reserve(30_000)).to.equal(false);
    lines.trustSender(100_000);
    expect(budget.reserve(30_000)).to.equal(true);
    lines.receive(Buffer.alloc(60_000, 'x'));
    expect([lines.partialBytes, lines.fault]).to.deep.equal([95_000, undefined]);
    lines.takePartial();
    expect(budget.reserve(1)).to.equal(false);
  });
});

/** A connection's input, the lines that it has delivered, and the calls on its socket. */
class ObservedInput {
  readonly events: string[] = [];
  /** Called with every line, before the next. */
  onEachLine: (line: string) => void = () => {};
  readonly input: LineInput;

  constructor(maxLineBytes = 100) {
    this.input = new LineInput(
      {
        pause: () => this.events.push('(socket paused)'),
        resume: () => this.events.push('(socket resumed)'),
      },
      { onLine: line => this.#onLine(line), onEnd: () => this.events.push(`(end: ${this.input.fault})`) },
      maxLineBytes,
      new Account(1_000_000),
    );
  }

  #onLine(line: string): void {
    this.events.push(line);
    this.onEachLine(line);
  }
}

/** Bytes in use by this process's objects, with all garbage collected. */
function heapUsedAfterGc(): number {
  setFlagsFromString('--expose-gc');
  (runInNewContext('gc') as () => void)();
  return process.memoryUsage().heapUsed;
}

const nextIteration = () => new Promise(resolve => setImmediate(resolve));

describe('the input of a connection', () => {
  it('lines arrive one by one, and an unfinished last line arrives when the input ends', () => {
    const { input, events } = new ObservedInput();
    input.receive(Buffer.from('one\n\ntwo\r\nth'));
    input.receive(Buffer.from('ree\né€\u{1f600}\nla'));
    input.end();
    expect(events).to.deep.equal(['one', '', 'two\r', 'three', 'é€\u{1f600}', 'la', '(end: undefined)']);
  });

  it('a paused input delivers no lines until it is resumed', async () => {
    const observed = new ObservedInput();
    const { input, events } = observed;
    observed.onEachLine = line => line === 'two' && input.pause();
    input.receive(Buffer.from('one\ntwo\nthree\n'));
    input.receive(Buffer.from('four\nfi'));
    input.end();
    expect(events.splice(0)).to.deep.equal(['one', 'two', '(socket paused)']);
    input.resume();
    expect(events).to.deep.equal([]);
    await nextIteration();
    expect(events).to.deep.equal(['three', 'four', 'fi', '(end: undefined)', '(socket resumed)']);
  });

  it('lines keep their order when a handler pauses and resumes the input', async () => {
    const observed = new ObservedInput();
    const { input, events } = observed;
    observed.onEachLine = () => {
      input.pause();
      input.resume();
    };
    input.receive(Buffer.from('one\ntwo\n'));
    observed.onEachLine = line => {
      if (line === 'four') input.pause();
    };
    input.receive(Buffer.from('three\nfour\nfive\n'));
    const receivedLines = () => events.filter(line => !line.startsWith('('));
    await nextIteration();
    expect(receivedLines()).to.deep.equal(['one', 'two', 'three', 'four']);
    input.resume();
    await nextIteration();
    expect(receivedLines()).to.deep.equal(['one', 'two', 'three', 'four', 'five']);
  });

  it('a framing error is reported once, after the lines before it', async () => {
    const observed = new ObservedInput();
    const { input, events } = observed;
    observed.onEachLine = () => input.pause();
    input.receive(Buffer.concat([Buffer.from('one\ntwo\n'), Buffer.alloc(101, 'x')]));
    input.receive(Buffer.from('never\n'));
    for (let time = 0; time < 3; time += 1) {
      input.resume();
      await nextIteration();
    }
    input.receive(Buffer.from('never\n'));
    input.end();
    // The handler paused the input again during `resume`, so the socket was never resumed between the lines.
    const paused = '(socket paused)';
    const expected = ['one', paused, 'two', paused, '(end: LINE_TOO_LONG)', '(socket resumed)'];
    expect(events).to.deep.equal(expected);
  });

  long.it('a long line’s memory is freed once it is processed, even while later lines are queued', () => {
    const before = heapUsedAfterGc();
    const inputs = Array.from({ length: 40 }, () => {
      const input: LineInput = new LineInput(
        { pause: () => {}, resume: () => {} },
        { onLine: line => line === 'stop' && input.pause(), onEnd: () => {} },
        2_000_000,
        new Account(10_000_000),
      );
      for (let chunk = 0; chunk < 16; chunk += 1) input.receive(Buffer.alloc(65_536, ' '));
      input.receive(Buffer.from('\nstop\nwaits €\n'));
      return input;
    });
    expect(heapUsedAfterGc() - before).to.be.below(20 * 1_048_576);
    expect(inputs.every(input => input.isPaused)).to.equal(true);
  });

  slow.it('the lines that wait during a pause stay outside the heap, and arrive in order', async () => {
    const lines = Array.from({ length: 6_000 }, (_, n) => `line € ${n}`);
    const packet = Buffer.from(`${lines.join('\n')}\n`);
    const before = heapUsedAfterGc();
    const inputs = Array.from({ length: 200 }, () => {
      const observed = new ObservedInput(100_000);
      observed.onEachLine = line => line === lines[0] && observed.input.pause();
      observed.input.receive(packet);
      return observed;
    });
    expect(heapUsedAfterGc() - before).to.be.below(50 * packet.length);
    inputs[0]?.input.resume();
    await nextIteration();
    expect(inputs[0]?.events.filter(event => event.startsWith('line'))).to.deep.equal(lines);
  });

  slow.it('a long line behind the one that pauses the input is not decoded', () => {
    const packet = Buffer.from(`stop\n${'€'.padEnd(60_000, 'x')}\n`);
    const before = heapUsedAfterGc();
    const inputs = Array.from({ length: 200 }, () => {
      const observed = new ObservedInput(100_000);
      observed.onEachLine = () => observed.input.pause();
      observed.input.receive(packet);
      return observed.input;
    });
    expect(heapUsedAfterGc() - before).to.be.below(50 * packet.length);
    expect(inputs.every(input => input.isPaused)).to.equal(true);
  });

  it('long lines are also delivered as raw bytes, but only from a trusted sender', () => {
    const line = 'x'.repeat(3_000);
    const received: (string | undefined)[] = [];
    const onLine = (_: string, bytes?: Buffer) => received.push(bytes?.toString());
    const source = { pause: () => {}, resume: () => {} };
    const input = new LineInput(source, { onLine, onEnd: () => {} }, 5_000, new Account(10_000));
    input.receive(Buffer.from(`${line}\n`));
    input.trustSender(5_000);
    input.receive(Buffer.from(`short\n${line}\n`));
    expect(received.map(bytes => bytes?.length)).to.deep.equal([undefined, undefined, 3_001]);
  });

  it('the last line of a peer is dropped if it has no newline', () => {
    const lines: string[] = [];
    const handler = { onLine: (line: string) => lines.push(line), onEnd: () => lines.push('(end)') };
    const input = new LineInput({ pause: () => {}, resume: () => {} }, handler, 5_000, new Account(10_000));
    input.trustSender(5_000);
    input.receive(Buffer.from('whole\ncut o'));
    input.end();
    expect(lines).to.deep.equal(['whole', '(end)']);
  });

  it('a destroyed input delivers none of its waiting lines', async () => {
    const observed = new ObservedInput();
    observed.onEachLine = () => observed.input.pause();
    observed.input.receive(Buffer.from('one\ntwo\n'));
    observed.input.destroy();
    observed.input.resume();
    await nextIteration();
    observed.input.end();
    expect(observed.events).to.not.include('two').and.not.include('(end: undefined)');
  });
});

describe('an input that is destroyed by its line handler', () => {
  it('no further line is delivered after a handler destroys the input, wherever packets are split', () => {
    for (const tail of ['never\n', 'never\n\xff\n']) {
      const bytes = Buffer.from(`one\nbad\nnever\n${tail}`, 'latin1');
      for (let index = 0; index <= bytes.length; index += 1) {
        const observed = new ObservedInput();
        observed.onEachLine = line => line === 'bad' && observed.input.destroy();
        observed.input.receive(bytes.subarray(0, index));
        observed.input.receive(bytes.subarray(index));
        observed.input.end();
        expect(observed.events, `cut at ${index}`).to.deep.equal(['one', 'bad']);
      }
    }
  });
});

describe('splitting a stream into lines', () => {
  const linesOf = async (...chunks: string[]) => {
    const stream = new WholeLineStream(10);
    const out: string[] = [];
    const lines = stream.pipe(split2('\n')).on('data', line => out.push(line));
    for (const chunk of chunks) stream.write(chunk);
    stream.end();
    await once(lines, 'end');
    return [out, stream.fault];
  };

  it('splitting a stream gives the same lines as splitting its whole text', async () => {
    expect(await linesOf('one\ntw', 'o\nthree')).to.deep.equal([['one', 'two', 'three'], undefined]);
  });

  it('a stream yields no more lines after an overlong line', async () => {
    const longLineChunks = ['one\n12345678901', '23\n', 'never\n', 'x'.repeat(20)];
    expect(await linesOf(...longLineChunks)).to.deep.equal([['one'], 'LINE_TOO_LONG']);
  });
});
