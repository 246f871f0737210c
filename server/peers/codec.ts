import type { Entry } from '../../src/raft/log.ts';
import type { AppendEntries, InstallSnapshot, Message } from '../../src/raft/messages.ts';
import {
  encodeEntries,
  encodeEntryBytes,
  encodeEntryLine,
  hasLongEntry,
  parseEntry,
} from '../disk/record.ts';
import type { Codec, Frame } from '../ports/transport.ts';
import { decodeForwardMessage, encodeForwardMessage, type ForwardMessage } from './forward-messages.ts';
import type { ExtendedHeartbeat, ExtendedHeartbeatResponse } from './heartbeat-extensions.ts';

/** The messages between nodes, from stage 4 on. */
export type NodeMessage = Message | ExtendedHeartbeat | ExtendedHeartbeatResponse | ForwardMessage;

/** The required fields of each message type. */
export const MESSAGE_FIELDS: {
  readonly [Type in Message['type']]: {
    readonly numbers: string[];
    readonly flags?: string[];
    readonly strings?: string[];
    /** Optional fields, with their types. */
    readonly optional?: Readonly<Record<string, 'number' | 'string' | 'boolean'>>;
  };
} = {
  append: { numbers: ['term', 'prevIndex', 'prevTerm', 'commit'] },
  appended: { numbers: ['term', 'match'] },
  'append-refused': { numbers: ['term', 'prevIndex', 'hint', 'hintTerm'] },
  heartbeat: {
    numbers: ['term', 'commit', 'round'],
    optional: {
      at: 'number',
      hash: 'string',
      most: 'boolean',
      stalled: 'boolean',
      stuck: 'boolean',
      unheard: 'boolean',
      renewed: 'string',
      time: 'number',
      sent: 'number',
    },
  },
  'heartbeat-answer': {
    numbers: ['term', 'round'],
    optional: {
      full: 'boolean',
      at: 'number',
      hash: 'string',
      refused: 'string',
      sent: 'number',
      loading: 'boolean',
      unfit: 'boolean',
      unreached: 'string',
    },
  },
  'read-index': { numbers: ['term', 'number'] },
  'read-index-answer': { numbers: ['term', 'number', 'index'], optional: { time: 'number' } },
  'request-vote': {
    numbers: ['term', 'lastIndex', 'lastTerm'],
    flags: ['pre', 'transfer'],
    optional: { sent: 'number', awaits: 'string' },
  },
  vote: {
    numbers: ['term'],
    flags: ['pre', 'granted'],
    optional: { sent: 'number', time: 'number', timeTerm: 'number', waiting: 'boolean' },
  },
  'timeout-now': { numbers: ['term'] },
  install: { numbers: ['term', 'lastIndex', 'lastTerm', 'offset', 'bytes'], strings: ['hash'] },
  installed: { numbers: ['term', 'lastIndex', 'lastTerm', 'offset'] },
};

/** The messages that win or keep a leadership. */
const STALL_PROBES: ReadonlySet<string> = new Set(['heartbeat', 'heartbeat-answer', 'request-vote', 'vote']);

/**
 * Encodes messages as frames. Log entries and snapshot chunks travel in their on-disk record format: the leader
 * serialises each once, and a follower verifies the checksum and appends the record unchanged.
 */
export const raftCodec: Codec<NodeMessage> = {
  encode(message) {
    if (message.type === 'install') {
      const { chunk: lines, ...header } = message;
      return { header, lines };
    }
    if (message.type !== 'append') {
      const probesStall = STALL_PROBES.has(message.type);
      return { header: headerOf(message), lines: [], isControl: isControl(message), probesStall };
    }
    const { entries, ...header } = message;
    // An empty AppendEntries mainly carries the commit index.
    if (entries.length === 0) return { header, lines: [], payloadKind: 'commit' };
    if (hasLongEntry(entries)) return new LazyAppendFrame(header, entries);
    const { lines, text } = encodeEntries(entries);
    return {
      header,
      lines,
      text,
      size: totalBytes(entries),
      entryCount: entries.length,
      payloadKind: 'entries',
    };
  },

  decode(header, lines, bytes = []) {
    const { type } = header;
    if (typeof type !== 'string' || !Object.hasOwn(MESSAGE_FIELDS, type)) {
      const message = decodeForwardMessage(header);
      if (message === undefined) throw new Error('unknown message type');
      return message;
    }
    const { numbers, flags = [], strings = [], optional } = MESSAGE_FIELDS[type as Message['type']];
    for (const name of numbers) {
      const number = header[name];
      if (!Number.isSafeInteger(number) || (number as number) < 0) throw new Error(`${type} lacks ${name}`);
    }
    for (const name of flags) if (typeof header[name] !== 'boolean') throw new Error(`${type} lacks ${name}`);
    for (const name of strings)
      if (typeof header[name] !== 'string') throw new Error(`${type} lacks ${name}`);
    for (const name in optional) {
      const content = header[name];
      if (content !== undefined && typeof content !== optional[name])
        throw new Error(`${type} has an invalid ${name}`);
    }
    // Rebuild `install` and `append` from their known fields, which drops any others.
    if (type === 'install') {
      const { term, lastIndex, lastTerm, offset, bytes, hash } = header as unknown as InstallSnapshot;
      return { type, term, lastIndex, lastTerm, offset, bytes, hash, chunk: lines };
    }
    if (type === 'heartbeat' && header.most !== undefined) {
      const { most: hasMajority, ...others } = header;
      return { ...others, hasMajority } as unknown as ExtendedHeartbeat;
    }
    if (type === 'heartbeat-answer' && header.refused !== undefined) {
      const { refused, ...others } = header;
      return { ...others, failedLogins: JSON.parse(refused as string) } as ExtendedHeartbeatResponse;
    }
    if (type !== 'append') return header as unknown as NodeMessage;
    const { term, prevIndex, prevTerm, commit } = header as unknown as AppendEntries;
    const entries = lines.map((line, offset) => parseEntryAt(line, bytes[offset], prevIndex + 1 + offset));
    return { type, term, prevIndex, prevTerm, commit, entries };
  },
};

/** Released versions fix the names in the peer protocol. Where the code has a better one, it is translated here. */
function headerOf(message: NodeMessage): Frame['header'] {
  if (message.type === 'forward' || message.type === 'forwarded') return encodeForwardMessage(message);
  if ('failedLogins' in message) {
    const { failedLogins, ...others } = message;
    return { ...others, refused: JSON.stringify(failedLogins) };
  }
  if (!('hasMajority' in message)) return { ...message };
  const { hasMajority, ...others } = message;
  return { ...others, most: hasMajority };
}

/**
 * Whether a message without entries or chunks may use the control connection (see `Link`). Forwarded requests and their
 * replies may not, since they can be large or must stay in order. Lease renewals are the exception, and so is the
 * reply to a leadership transfer, whose reason may be a stalled main connection.
 */
function isControl(message: NodeMessage): boolean {
  if (message.type === 'forward') return message.overtakes === true;
  return message.type !== 'forwarded' || message.op === 'renew' || message.op === 'transfer-leader';
}

/** An AppendEntries frame with long entries. They are encoded lazily, in the form that the transport needs. */
class LazyAppendFrame implements Frame {
  readonly payloadKind = 'entries';
  readonly header: Frame['header'];
  readonly #entries: readonly Entry[];

  constructor(header: Frame['header'], entries: readonly Entry[]) {
    this.header = header;
    this.#entries = entries;
  }

  get lines(): readonly string[] {
    return this.#entries.map(encodeEntryLine);
  }

  get bytes(): readonly Uint8Array[] {
    return this.#entries.map(encodeEntryBytes);
  }

  get entryCount(): number {
    return this.#entries.length;
  }

  get size(): number {
    return totalBytes(this.#entries);
  }
}

function totalBytes(entries: readonly Entry[]): number {
  return entries.reduce((sum, { size }) => sum + size, 0);
}

function parseEntryAt(line: string, bytes: Buffer | undefined, index: number): Entry {
  const entry = parseEntry(line, bytes);
  if (entry?.index !== index) throw new Error('corrupt or out-of-order log entry');
  return entry;
}
