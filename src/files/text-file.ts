import { rejectRequest } from '../wire/errors.ts';

export type TextEncoding = 'utf-8' | 'utf-16le' | 'utf-16be';

/** UTF-8, unless the first two bytes are the byte-order mark of UTF-16, which editors and PowerShell on Windows write. */
export function encodingOf([first, second]: Uint8Array): TextEncoding {
  if (first === 0xff && second === 0xfe) return 'utf-16le';
  return first === 0xfe && second === 0xff ? 'utf-16be' : 'utf-8';
}

/** Decodes a text file without its byte-order mark. Throws BAD_REQUEST for bytes that are not text in its encoding. */
export function decodeTextFile(bytes: Uint8Array, name: string): string {
  return textDecoder(encodingOf(bytes), name)(bytes);
}

/** A function that decodes the chunks of one file. Every chunk except the last needs `stream`. */
export function textDecoder(
  encoding: TextEncoding,
  name: string,
): (bytes?: Uint8Array, options?: { readonly stream: boolean }) => string {
  const decoder = new TextDecoder(encoding, { fatal: true });
  return (bytes, options) => {
    let text: string;
    try {
      text = decoder.decode(bytes, options);
    } catch {
      rejectRequest(
        'BAD_REQUEST',
        `${name} has bytes that are not ${encoding.toUpperCase()}; save the file as UTF-8`,
      );
    }
    if (!text.includes('\0')) return text;
    rejectRequest(
      'BAD_REQUEST',
      `${name} has NUL characters, so it is UTF-16 without a byte-order mark, UTF-32, or not text; save the file as UTF-8`,
    );
  };
}
