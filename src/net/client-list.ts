import type { Client, Identity } from '../ports/requests.ts';
import type { Access } from '../state/access.ts';
import { formatAddress } from '../wire/address.ts';
import { LIMITS } from '../wire/limits.ts';
import type { RequestOf } from '../wire/ops.ts';
import type { Outcome } from '../wire/reply.ts';
import { formatIsoTime } from '../wire/text.ts';

/** Milliseconds of a period. The rate of a connection is that of the last full period and the present one. */
export const RATE_PERIOD_MS = 5_000;
/** The most clients in one page, so that it fits a line. */
const MAX_CLIENTS_PER_PAGE = 4_000;

/** What a node remembers of the connection of a client, so that `clients` can list it. */
export class ClientRecord {
  static #lastNumber = 0;
  /** Later connections have higher numbers. */
  readonly number: number;
  readonly connectedAt = Date.now();
  /** Requests of the last full period, and of the present one. */
  #previousCount = 0;
  #currentCount = 0;
  /** When these two periods began. */
  #previousStartedAt: number;
  #currentStartedAt: number;

  constructor(now: number) {
    ClientRecord.#lastNumber += 1;
    this.number = ClientRecord.#lastNumber;
    this.#previousStartedAt = now;
    this.#currentStartedAt = now;
  }

  /** Counts a request. */
  countRequest(): void {
    this.#currentCount += 1;
  }

  /** Begins a period. */
  startPeriod(now: number): void {
    this.#previousCount = this.#currentCount;
    this.#previousStartedAt = this.#currentStartedAt;
    this.#currentCount = 0;
    this.#currentStartedAt = now;
  }

  /** Requests a second, to one decimal. */
  rateAt(now: number): number {
    const seconds = Math.max(1, (now - this.#previousStartedAt) / 1_000);
    return Math.round(((this.#previousCount + this.#currentCount) / seconds) * 10) / 10;
  }
}

/** The connection of a client. */
export interface ConnectedClient {
  readonly record: ClientRecord;
  readonly protocol: 'lines' | 'grpc' | 'http';
  /** Who has sent the last request. */
  readonly caller: Identity;
  readonly socket: { readonly remoteAddress?: string | undefined; readonly remotePort?: number | undefined };
  /** The clients to which watches push. gRPC and HTTP have one for each call. */
  readonly receivers: Iterable<Client>;
}

/** What is needed to describe a client. */
interface ListContext {
  readonly node: string;
  readonly rev: number;
  readonly access: Access;
  /** Milliseconds on the clock of the records. */
  readonly now: number;
  readonly watchesOf: (client: Client) => number;
}

/** Answers `clients`: a page of the connections, in the order of their numbers. */
export function listClients(
  connected: readonly ConnectedClient[],
  { from = 0, limit = LIMITS.listDefault }: RequestOf<'clients'>,
  { node, rev, access, now, watchesOf }: ListContext,
): Outcome {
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
