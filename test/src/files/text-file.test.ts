import { expect } from 'chai';
import { decodeTextFile } from '../../../src/files/text-file.ts';
import { decodeText, textLines } from '../../../src/files/text-stream.ts';
import { long } from '../../shared/long.ts';

const TEXT = 'name = Größe 🎉\r\nlast';

function utf16(text: string, isBigEndian = false): Buffer {
  const bytes = Buffer.from(`\ufeff${text}`, 'utf16le');
  return isBigEndian ? bytes.swap16() : bytes;
}

describe('decoding text files', () => {
  const encodings: [title: string, bytes: Uint8Array][] = [
    ['in UTF-8', Buffer.from(TEXT)],
    ['in UTF-8 with a byte-order mark', Buffer.from(`\ufeff${TEXT}`)],
    ['in little-endian UTF-16, as PowerShell writes it', utf16(TEXT)],
    ['in big-endian UTF-16', utf16(TEXT, true)],
  ];
  for (const [title, bytes] of encodings)
    it(`a file ${title} is decoded completely`, () => {
      expect(decodeTextFile(bytes, 'a.conf')).to.equal(TEXT);
    });

  it('an empty file is valid', () => {
    expect(decodeTextFile(new Uint8Array(), 'a.conf')).to.equal('');
    expect(decodeTextFile(utf16(''), 'a.conf')).to.equal('');
  });

  it('a second byte-order mark is kept as a character', () => {
    expect(decodeTextFile(Buffer.from('\ufeff\ufeffab'), 'a.conf')).to.equal('\ufeffab');
  });

  const rejected: [title: string, bytes: Uint8Array, message: string][] = [
    [
      'a file in Latin-1 is rejected',
      Buffer.from('a\nname = Grö\nc', 'latin1'),
      'a.conf has bytes that are not UTF-8',
    ],
    [
      'a file that ends within a character is rejected',
      Buffer.from('a\nö').subarray(0, 3),
      'a.conf has bytes that are not UTF-8',
    ],
    [
      'a file in UTF-16 without a byte-order mark is rejected',
      Buffer.from('name', 'utf16le'),
      'UTF-16 without a byte-order mark',
    ],
    [
      'a file in UTF-16 with a lone surrogate is rejected',
      utf16('a\ud800b'),
      'a.conf has bytes that are not UTF-16LE',
    ],
    ['a file with a NUL far from its start is rejected', Buffer.from(`${'a'.repeat(1_000)}\0`), 'NUL'],
    ['a file in UTF-32 is rejected', Buffer.from([0xff, 0xfe, 0, 0, 0x61, 0, 0, 0]), 'UTF-32'],
  ];
  for (const [title, bytes, message] of rejected)
    it(title, () => {
      expect(() => decodeTextFile(bytes, 'a.conf')).to.throw(message);
    });
});

describe('decoding text that arrives in chunks', () => {
  async function* inChunks(bytes: Uint8Array, length: number): AsyncGenerator<Uint8Array> {
    for (let index = 0; index < bytes.length; index += length) yield bytes.subarray(index, index + length);
  }
  async function collectChunks(chunks: AsyncIterable<string>): Promise<string[]> {
    const collected: string[] = [];
    for await (const chunk of chunks) collected.push(chunk);
    return collected;
  }

  it('chunks of any length give the same text as the whole file', async () => {
    for (const bytes of [
      Buffer.from(TEXT),
      Buffer.from(`\ufeff${TEXT}`),
      utf16(TEXT),
      utf16(TEXT, true),
      utf16(''),
      Buffer.from(''),
      Buffer.from('\ufeff'),
    ])
      for (let length = 1; length < 9; length += 1) {
        const chunks = await collectChunks(decodeText(inChunks(bytes, length), 'a.conf'));
        expect(chunks.join(''), `${length}`).to.equal(decodeTextFile(bytes, 'a.conf'));
        for (const chunk of chunks) expect(chunk.isWellFormed()).to.equal(true);
      }
  });

  it('an invalid character is rejected, whichever chunk contains it', async () => {
    for (const [bytes, message] of [
      [Buffer.from('a\nb\nGrö\nc', 'latin1'), 'a.conf has bytes that are not UTF-8'],
      [Buffer.from('a\nö').subarray(0, 3), 'a.conf has bytes that are not UTF-8'],
      [utf16('a\ud800b'), 'a.conf has bytes that are not UTF-16LE'],
      [Buffer.from([0xff, 0xfe, 0, 0, 0x61, 0, 0, 0]), 'UTF-32'],
    ] as const)
      for (let length = 1; length < 9; length += 1) {
        const failure = await collectChunks(decodeText(inChunks(bytes, length), 'a.conf')).catch(
          error => error,
        );
        expect(failure.message, `${length}`).to.include(message);
      }
  });

  it('lines may end with LF or CR LF, and each is available before the input ends', async () => {
    const text = '\ufeffone\r\ntwo\n\nlast';
    for (let length = 1; length < 9; length += 1)
      expect(await collectChunks(textLines(inChunks(Buffer.from(text), length), 'it'))).to.deep.equal([
        'one',
        'two',
        '',
        'last',
      ]);
    async function* open(): AsyncGenerator<Uint8Array> {
      yield Buffer.from('pw\n');
      await new Promise(() => {});
    }
    expect((await textLines(open(), 'it').next()).value).to.equal('pw');
  });

  long.it('an unterminated line is rejected before it exhausts memory', async () => {
    async function* endless() {
      for (;;) yield Buffer.alloc(1_048_576, 'x');
    }
    const message = await collectChunks(textLines(endless(), 'it')).catch(error => error.message);
    expect(message).to.include('it, line 1,').and.include('16777216 characters');
  });
});
