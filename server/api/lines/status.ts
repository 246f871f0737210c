import { failure } from '../../../src/wire/errors.ts';
import type { Fields } from '../../../src/wire/fields.ts';
import { LIMITS } from '../../../src/wire/limits.ts';
import { formatNotices, type Notice } from '../../../src/wire/notice.ts';
import { isOfKind, OPS, opsOfStage, type Request } from '../../../src/wire/ops.ts';
import type { ReplyOf } from '../../../src/wire/replies.ts';
import { failed, type Outcome } from '../../../src/wire/reply.ts';
import { type AllFields, EMPTY_LOG, type Status } from '../../../src/wire/status.ts';
import { VERSION } from '../../../src/wire/version.ts';

/** The `status` fields that the node's server supplies. */
type ServerStatus = Pick<Status, 'connections' | 'uptime' | 'incarnation' | 'notices'>;

/** All other fields of `status`, in the order of the reply. */
export type NodeStatus = { readonly rev: number; readonly notices: readonly Notice[] } & AllFields<
  Omit<Status, 'version' | 'notice' | 'encrypted' | keyof ServerStatus>
>;

/** The status fields of nodes in the first stages, which have no log and no watches. */
export const STATUS_WITHOUT_LOG: Omit<
  NodeStatus,
  'rev' | 'node' | 'address' | 'cluster' | 'stage' | 'role' | 'leader' | 'keys' | 'bytes' | 'members'
> = {
  instance: undefined,
  origin: undefined,
  ancestors: undefined,
  level: undefined,
  hold: undefined,
  removed: undefined,
  lost: undefined,
  notices: [],
  stalled: undefined,
  behind: undefined,
  memory: undefined,
  ...EMPTY_LOG,
  watches: 0,
};

/** The operations that a newcomer needs, in an order in which their examples work. */
const BASIC_OPS: readonly Request['op'][] = ['set', 'get', 'list', 'remove', 'quit'];

/**
 * The reply to the bare word `help`: an example request and a description for each operation. The basic operations come
 * first. The text is longer than a screen, so its last line names them again.
 */
export function helpText(stage: number): string {
  const others = opsOfStage(stage).filter(op => !BASIC_OPS.includes(op));
  const entries = [...BASIC_OPS, ...others].map(op => `${OPS[op].example}\n    ${OPS[op].about}`);
  return [...entries, `Start with ${BASIC_OPS.join(', ')}. For the example and fields of one: help set`].join(
    '\n',
  );
}

/** The reply to `help OP`: its example, its description, and the fields that it has at this stage. */
export function helpTextOf(topic: string, stage: number): string {
  const op = opsOfStage(stage).find(candidate => candidate === topic);
  if (op === undefined)
    return `stage ${stage} has no operation "${topic}"; send help for a list of operations`;
  const { example, about, required, optional } = OPS[op];
  const describe = (fields: Fields, note: string): string[] =>
    Object.entries(fields)
      .filter(([, field]) => (field.stage ?? 0) <= stage)
      .map(([name, { type }]) => `"${name}"${note}: ${type}`);
  return [example, about, ...describe(required, ' (required)'), ...describe(optional, '')].join('\n    ');
}

export function pong(rev: number, behind = false): ReplyOf<'ping'> {
  return { ok: true, rev, pong: true, ...(behind && { behind }) };
}

/** Handles the node-local operations, which are the same at every stage. */
export function handleNodeRequest(request: Request, status: NodeStatus, server: ServerStatus): Outcome {
  const { op } = request;
  if (!isOfKind(request, 'node') || op === 'auth' || op === 'whoami' || op === 'clients') {
    const message = `${request.op} needs a node that belongs to a cluster; this one runs stage ${status.stage}`;
    return failed(failure('WRONG_STAGE', message));
  }
  const { rev, node, address, keys, bytes, watches, members, ...details } = status;
  const { cluster, stage, role, leader, behind, applied, hash = '' } = details;
  const ops = opsOfStage(stage);
  switch (request.op) {
    case 'help': {
      const entries = ops.map(op => [op, `${OPS[op].about} — ${OPS[op].example}`]);
      return { ok: true, rev, ops: Object.fromEntries(entries) } satisfies ReplyOf<'help'>;
    }
    case 'hello': {
      const software = { name: 'raftline', version: VERSION, protocol: 1 };
      const identity = { node, cluster, stage, role, leader, ...(behind && { behind }) };
      return { ok: true, rev, ...software, ...identity, limits: LIMITS, ops } satisfies ReplyOf<'hello'>;
    }
    case 'ping':
      return pong(rev);
    case 'status': {
      const { connections, uptime, incarnation } = server;
      const header = { ok: true, rev, node, address, version: VERSION, incarnation } as const;
      const notices = [...details.notices, ...(server.notices ?? [])];
      const problems = { notices: notices.length > 0 ? notices : undefined, notice: formatNotices(notices) };
      return { ...header, ...details, ...problems, keys, bytes, connections, watches, uptime, members };
    }
    case 'members':
      return { ok: true, rev, members } satisfies ReplyOf<'members'>;
    case 'hash':
      return { ok: true, rev, applied, hash } satisfies ReplyOf<'hash'>;
    case 'quit':
      return { ok: true, rev };
  }
}
