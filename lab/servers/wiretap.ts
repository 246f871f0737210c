/** Reads the messages between small servers from the bytes that pass through the switchboard. */
import { join } from 'node:path';
import protobuf from 'protobufjs';
import split2 from 'split2';
import type { TunnelEnds } from '../cluster/switchboard.ts';

/** A message between nodes. Only `type` is certain, since students change the servers. */
export interface PeerMessage {
  readonly type: string;
  readonly [field: string]: unknown;
}

export interface TapListener {
  /** The messages of this connection now reach the other node. */
  onOpen(): void;
  onMessage(message: PeerMessage, isFromCaller: boolean): void;
}

export type Tap = (ends: TunnelEnds, listener: TapListener) => void;

/** The JSON lines of stages/2-naive-replication/peers.ts. The greeting is no message. */
export const tapLines: Tap = ([caller, callee], listener) => {
  listener.onOpen();
  for (const end of [caller, callee]) {
    const lines = split2().on('data', (line: string) => {
      const message = parseMessage(line);
      if (message !== undefined) listener.onMessage(message, end === caller);
    });
    end.on('data', bytes => lines.write(bytes));
  }
};

function parseMessage(line: string): PeerMessage | undefined {
  try {
    const message = JSON.parse(line);
    return typeof message.type === 'string' ? message : undefined;
  } catch {
    return undefined;
  }
}

const SCHEMA = join(import.meta.dirname, '../../stages/3-protobuf/peers.proto');

/** RFC 9113 §3.4 and §4.1. A frame's header starts with its length in three bytes, and its type. */
const HTTP2_PREFACE_BYTES = 24;
const FRAME_HEADER_BYTES = 9;
const DATA_FRAME = 0;
const HEADERS_FRAME = 1;
/** A gRPC message follows a compression flag, and its length in four bytes. */
const GRPC_HEADER_BYTES = 5;

/** The gRPC calls of stages/3-protobuf/grpc-peers.ts, of which a connection has one at a time. */
export function createGrpcTap(): Tap {
  const schema = protobuf.loadSync(SCHEMA).lookupType('Message');
  return ([caller, callee], listener) => {
    const onMessageBytes = splitRecords(
      GRPC_HEADER_BYTES,
      header => header.readUInt32BE(1),
      (_header, body) => {
        try {
          // The one field of a `oneof` is named after the type.
          const [type] = Object.keys(schema.toObject(schema.decode(body)));
          if (type !== undefined) listener.onMessage({ type }, true);
        } catch {
          // The schema was changed after the lab had read it.
        }
      },
    );
    const onRequestBytes = splitFrames(DATA_FRAME, onMessageBytes);
    let prefaceBytes = HTTP2_PREFACE_BYTES;
    caller.on('data', (bytes: Buffer) => {
      onRequestBytes(bytes.subarray(prefaceBytes));
      prefaceBytes = Math.max(0, prefaceBytes - bytes.length);
    });
    // The caller sends messages only after the response headers.
    callee.on(
      'data',
      splitFrames(HEADERS_FRAME, () => listener.onOpen()),
    );
  };
}

function splitFrames(type: number, onPayload: (payload: Buffer) => void): (bytes: Buffer) => void {
  return splitRecords(
    FRAME_HEADER_BYTES,
    header => header.readUIntBE(0, 3),
    (header, payload) => header[3] === type && onPayload(payload),
  );
}

/** Returns a function that takes a stream of length-prefixed records, in pieces of any size. */
function splitRecords(
  headerBytes: number,
  lengthOf: (header: Buffer) => number,
  onRecord: (header: Buffer, body: Buffer) => void,
): (bytes: Buffer) => void {
  let pieces: Buffer[] = [];
  let missingBytes = headerBytes;
  return bytes => {
    pieces.push(bytes);
    missingBytes -= bytes.length;
    if (missingBytes > 0) return;
    let pending = Buffer.concat(pieces);
    while (pending.length >= headerBytes && pending.length >= headerBytes + lengthOf(pending)) {
      const end = headerBytes + lengthOf(pending);
      onRecord(pending.subarray(0, headerBytes), pending.subarray(headerBytes, end));
      pending = pending.subarray(end);
    }
    pieces = [pending];
    missingBytes = headerBytes + (pending.length < headerBytes ? 0 : lengthOf(pending)) - pending.length;
  };
}
