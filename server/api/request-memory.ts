/*
 * Flow control charges a request by its bytes, but one with very many parts takes up to 60 times as much once it is
 * decoded. Such a request is decoded only while the heap has room.
 */

import { hasRoom } from '../../src/ports/room.ts';
import { parsedJsonBytes, scanJson } from '../../src/text/json-size.ts';
import { failure, RaftlineError } from '../../src/wire/errors.ts';
import { parseJson } from '../../src/wire/json.ts';
import { UnparsedRequestError } from '../../src/wire/request-line.ts';

/** A request that takes less is always decoded, since it may be the removal that makes room. */
const MIN_CHECKED_BYTES = 4_000_000;
/** The value is captured only if it is a number or a string that is short enough for an id. */
const ID_MEMBER = /"id"\s*:\s*("(?:[^"\\]|\\.){0,2048}"|[-+.\deE]+)?/y;

const NO_ROOM = failure('BUSY', 'the node has no memory for such a large request; split it, or retry later');

function hasRoomToDecode(bytes: number): boolean {
  return bytes < MIN_CHECKED_BYTES || hasRoom(bytes);
}

/** Throws BUSY unless the heap has room for a request that is about to be decoded. */
export function ensureRoomToDecode(bytes: number): void {
  if (!hasRoomToDecode(bytes)) throw new RaftlineError(NO_ROOM);
}

/** Like `JSON.parse`, but throws BUSY unless the heap has room for this many copies of the result. */
export function parseRequestJson(text: string, copies = 1): unknown {
  if (!hasRoomToDecode(copies * parsedJsonBytes(text))) throw new UnparsedRequestError(NO_ROOM, idOf(text));
  return JSON.parse(text);
}

/** The `id` of a request that is not parsed; null if it is invalid. */
function idOf(text: string): unknown {
  let id: unknown;
  let depth = 0;
  scanJson(text, (character, at) => {
    if (character === '[' || character === '{') depth += 1;
    else if (character === ']' || character === '}') depth -= 1;
    else if (character === '"' && depth === 1) {
      ID_MEMBER.lastIndex = at;
      const member = ID_MEMBER.exec(text);
      if (member !== null) id = parseJson(member[1] ?? '') ?? null;
    }
  });
  return id;
}
