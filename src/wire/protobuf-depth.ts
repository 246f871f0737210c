import protobuf from 'protobufjs';
import { MAX_MESSAGE_DEPTH } from './limits.ts';

/** Raises the process-wide limit of protobufjs, whose default of 100 messages allows only 49 nested transactions. */
export function allowDeepMessages(): void {
  for (const owner of [protobuf.util, protobuf.Reader])
    Object.assign(owner, { recursionLimit: MAX_MESSAGE_DEPTH });
}
