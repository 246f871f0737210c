/**
 * The operations of the small servers. Each is declared here once, with its kind, its fields and its effect. The servers
 * route by kind, so an operation that is added here works at every stage: see docs/guides/adding-an-operation.md.
 */
import { renderOutcome } from '../wire/rejection-messages.ts';
import type { Outcome } from '../wire/reply.ts';
import { LIMITS } from '../wire/request-limits.ts';
import { checkConditions } from './conditions.ts';
import { type Kind, type NodeFields, operation } from './declaration.ts';
import { conditions, flag, integer, key, prefix, revision, value } from './field-types.ts';
import { rangeOf } from './key-range.ts';
import type { KeyReader } from './keyspace.ts';
import { list } from './list.ts';
import { ABSENT_ENTRY, removeReply, setReply } from './replies.ts';

export const OPERATIONS = {
  get: operation({
    kind: 'read',
    required: { key },
    run(keys, request) {
      const { value, create, mod, version } = keys.get(request.key) ?? ABSENT_ENTRY;
      return { ok: true, rev: keys.rev, key: request.key, value, create, mod, version };
    },
  }),

  set: operation({
    kind: 'write',
    required: { key, value },
    optional: { if: conditions, prev: flag },
    run(keys, request) {
      const conflict = checkConditions(keys, request.if, request.key);
      if (conflict) return renderOutcome(conflict);
      const previous = request.prev ? (keys.get(request.key) ?? null) : undefined;
      const entry = keys.put(request.key, request.value);
      keys.commit();
      return setReply(entry, previous);
    },
  }),

  remove: operation({
    kind: 'write',
    optional: { key, prefix, if: conditions },
    faultOf: request =>
      'key' in request === 'prefix' in request ? 'remove requires either "key" or "prefix"' : undefined,
    run(keys, request) {
      const conflict = checkConditions(keys, request.if, request.key);
      if (conflict) return renderOutcome(conflict);
      const removed = keys.deleteRange(rangeOf(request));
      const reply = removeReply(keys, removed);
      if (removed > 0) keys.commit();
      return reply;
    },
  }),

  list: operation({
    kind: 'read',
    optional: {
      prefix,
      after: prefix,
      depth: integer(1),
      limit: integer(1, LIMITS.list),
      values: flag,
      since: revision,
      before: revision,
    },
    faultOf: request =>
      'since' in request && 'before' in request ? '"since" and "before" are mutually exclusive' : undefined,
    run: (keys, request) => list(keys, request),
  }),

  ping: operation({ kind: 'local', run: ({ rev }) => ({ ok: true, rev, pong: true }) }),

  // The production client sends `status` on each new connection, to learn which cluster it has reached.
  status: operation({
    kind: 'local',
    run({ rev, size }, _request, { status }) {
      return { ok: true, rev, stage: 0, role: 'single', cluster: null, keys: size, members: [], ...status };
    },
  }),

  hello: operation({ kind: 'local', run: hello }),
  help: operation({ kind: 'local', run: hello }),
};

const EXAMPLES = [
  { op: 'set', key: '/app/db', value: 'pg' },
  { op: 'get', key: '/app/db' },
  { op: 'list', prefix: '/app/', depth: 1 },
  { op: 'remove', key: '/app/db' },
];

function hello({ rev }: KeyReader, _request: object, { status, hello = status }: NodeFields): Outcome {
  return { ok: true, rev, stage: 0, examples: EXAMPLES, ops: Object.keys(OPERATIONS), ...hello };
}

type Operations = typeof OPERATIONS;

/** The validated requests of one kind. */
type RequestOf<K extends Kind> = {
  [Op in keyof Operations]: Operations[Op]['kind'] extends K
    ? { readonly op: Op; readonly timeout?: number; readonly forward?: boolean } & Parameters<
        Operations[Op]['run']
      >[1]
    : never;
}[keyof Operations];

export type Write = RequestOf<'write'>;
export type Read = RequestOf<'read'> & { readonly read?: 'linearizable' | 'stale' };
export type Request = Write | Read | RequestOf<'local'>;

export const isWrite = (request: Request): request is Write => OPERATIONS[request.op].kind === 'write';
export const isRead = (request: Request): request is Read => OPERATIONS[request.op].kind === 'read';
