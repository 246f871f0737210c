/*
 * Flow control charges a request by its bytes, but one with very many parts takes up to 60 times as much once it is
 * decoded. Such a request is decoded only while the heap has room.
 */

import { makeRoom, requireRoom } from '../document/heap-room.ts';
import { JsonText } from '../document/json-text.ts';
import { countOf } from '../document/parse-value.ts';
import { stringBytes } from '../memory/sizes.ts';
import { RaftlineError, rejectRequest } from '../wire/errors.ts';
import { UnparsedRequestError } from '../wire/request-line.ts';

/** A request that takes less is not checked. */
const MIN_CHECKED_BYTES = 4_000_000;
/** The most memory of a parsed list or object, and of any other member. */
const MAX_CONTAINER_BYTES = 350;
const MAX_MEMBER_BYTES = 100;
/** A text of up to this many characters is parsed at once. */
const MAX_PIECE_CHARACTERS = 32_768;
/** A long request exists as a line, parsed and as a record. Near the limit, the garbage of earlier ones must go first. */
const TEMPORARY_BYTES_PER_CHARACTER = 6;
const MIN_ROOM_BYTES = 4_000_000;
/**
 * The room that must be left for each character of lists and objects that has been parsed. A request is copied when it
 * is checked and logged, and comes back as an entry. The other nodes may forward as much at the same time.
 */
const ROOM_BYTES_PER_CHARACTER = 6;
/** A long list or object is copied as it grows, so each item and each name also counts as this many characters. */
const CHARACTERS_PER_ITEM = 4;
const CHARACTERS_PER_NAME = 16;
/** No valid request comes near this depth. It bounds the recursion. */
const MAX_DEPTH = 1_000;

/** Throws BUSY unless the heap has room for a request that is about to be decoded. */
export function ensureRoomToDecode(bytes: number): void {
  if (bytes < MIN_CHECKED_BYTES || requireRoom(bytes)) return;
  rejectRequest('BUSY', 'the node has no memory for such a large request; split it, or retry later');
}

/** Like `JSON.parse`. If the worst case does not fit, it parses piece by piece, and throws BUSY once the heap is short. */
export function parseRequestJson(text: string): unknown {
  if (text.length <= MAX_PIECE_CHARACTERS) return JSON.parse(text);
  makeRoom(TEMPORARY_BYTES_PER_CHARACTER * text.length);
  const maxBytes = MAX_CONTAINER_BYTES * countOf('[{', text) + MAX_MEMBER_BYTES * countOf(',', text);
  // One escape can make a whole string take two bytes per character.
  const textBytes = text.includes('\\u') ? 2 * text.length : stringBytes(text);
  if (Math.max(maxBytes, textBytes) < MIN_CHECKED_BYTES || makeRoom(maxBytes + textBytes))
    return JSON.parse(text);
  const json = new JsonText(text);
  try {
    ensureRoomToDecode(textBytes);
    return parseInPieces(json);
  } catch (error) {
    throw error instanceof RaftlineError ? new UnparsedRequestError(error.failure, idOf(json)) : error;
  }
}

function parseInPieces(json: JsonText): unknown {
  let [characters, checkedCharacters] = [0, 0];
  function parse(start: number, depth: number): unknown {
    characters += CHARACTERS_PER_ITEM;
    if (characters - checkedCharacters >= MAX_PIECE_CHARACTERS) {
      ensureRoomToDecode(Math.max(MIN_ROOM_BYTES, ROOM_BYTES_PER_CHARACTER * characters));
      checkedCharacters = characters;
    }
    if (!json.isLongContainer(start, MAX_PIECE_CHARACTERS)) {
      // A string takes little more than its text, for which flow control has charged the request.
      if (json.isLongContainer(start, 0)) characters += json.structureCharactersOf(start);
      return json.parse(start);
    }
    if (depth > MAX_DEPTH)
      rejectRequest('BAD_REQUEST', `the request is nested deeper than ${MAX_DEPTH} levels`);
    const container = json.isList(start) ? [] : {};
    for (const [name, at] of json.membersOf(start)) {
      if (typeof name === 'string') characters += CHARACTERS_PER_NAME;
      // An assignment would not create a member named `__proto__`.
      const value = parse(at, depth + 1);
      Object.defineProperty(container, name, { value, enumerable: true, writable: true, configurable: true });
    }
    return container;
  }
  return parse(json.root, 0);
}

/** The `id` of a request that is not parsed as a whole. */
function idOf(json: JsonText): unknown {
  for (const [name, at] of json.membersOf(json.root))
    if (name === 'id') return json.isLongContainer(at, 0) ? null : json.parse(at);
  return undefined;
}
