import { formatIsoTime } from '../../src/text/time.ts';
import { formatAddress } from '../../src/wire/address.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import type { RequestOf } from '../../src/wire/ops.ts';
import type { ReplyOf } from '../../src/wire/replies.ts';
import type { Client } from '../ports/requests.ts';
import type { Access } from '../state/access.ts';
import type { ClientConnection } from './client-connection.ts';

/** Keeps a page within the line limit. */
const MAX_CLIENTS_PER_PAGE = 4_000;

interface ListContext {
  readonly node: string;
  readonly rev: number;
  readonly access: Access;
  /** The current time in milliseconds, on the same clock as the `ClientRecord`s. */
  readonly now: number;
  readonly watchesOf: (client: Client) => number;
}

/** Handles `clients`: returns a page of connections, oldest first. */
export function listClients(
  connected: readonly ClientConnection[],
  { from = 0, limit = LIMITS.listDefault }: RequestOf<'clients'>,
  { node, rev, access, now, watchesOf }: ListContext,
): ReplyOf<'clients'> {
  const matching = connected
    .filter(({ record }) => record.number >= from)
    .sort((a, b) => a.record.number - b.record.number);
  const count = Math.min(limit, MAX_CLIENTS_PER_PAGE);
  const clients = matching.slice(0, count).map(({ record, protocol, caller, socket, receivers }) => {
    const { remoteAddress: host = '', remotePort: port = 0 } = socket;
    let watches = 0;
    for (const receiver of receivers) watches += watchesOf(receiver);
    return {
      client: record.number,
      address: formatAddress({ host, port }),
      protocol,
      user: access.nameOf(access.loginOf(caller)) ?? caller.user ?? null,
      since: formatIsoTime(record.connectedAt),
      rate: record.rateAt(now),
      watches,
    };
  });
  return { ok: true, rev, node, clients, next: matching[count]?.record.number ?? null };
}
