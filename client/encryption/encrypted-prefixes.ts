import { policiesNear } from '../../config/document/policy-index.ts';
import type { Reply } from '../connection/link.ts';

/** From this stage on, a cluster has policies. */
const FIRST_STAGE_WITH_POLICIES = 5;

/**
 * - `pending`: no node has answered yet.
 * - `unknown`: a node has refused the login or its status, or may not have applied all policies.
 * - `known`: a node that is up to date has listed the prefixes.
 */
type Knowledge = 'pending' | 'unknown' | 'known';

/**
 * The prefixes whose policies encrypt, as far as this client knows. A request for other keys is sent at once.
 *
 * They come with the `status` reply that each connection starts with, so they cost no request. Until they are known,
 * every key counts as encrypted. A policy that is set later is noticed when the client sets or lists it, or else when a
 * node rejects plain text.
 */
export class EncryptedPrefixes {
  readonly #prefixes = new Set<string>();
  /** `#prefixes` as a list for `policiesNear`. Built on first use. */
  #policies: readonly { readonly prefix: string }[] | undefined;
  #knowledge: Knowledge = 'pending';
  #hasStatus = false;
  /** The revision of the latest linearizable read of policies. A node that has reached it is up to date. */
  #confirmedRev = Number.POSITIVE_INFINITY;
  /** The error of a rejected login, which may be BAD_REQUEST, takes the place of the `status` reply. */
  readonly #logsIn: boolean;

  constructor(logsIn = true) {
    this.#logsIn = logsIn;
  }

  get knowledge(): Knowledge {
    return this.#knowledge;
  }

  add(prefixes: readonly string[]): void {
    for (const prefix of prefixes) this.#prefixes.add(prefix);
    if (this.#policies?.length !== this.#prefixes.size) this.#policies = undefined;
  }

  observeStatus(status: Reply): void {
    this.#hasStatus = status.ok;
    if (!status.ok) {
      const { code } = (status.error ?? {}) as { readonly code?: unknown };
      // A server that has no `status` has no policies either. Any other error says nothing about them.
      const lacksStatus =
        code === 'UNKNOWN_OP' || code === 'WRONG_STAGE' || (code === 'BAD_REQUEST' && !this.#logsIn);
      if (code === 'UNAUTHENTICATED' || code === 'DENIED') this.#knowledge = 'unknown';
      else if (this.#knowledge !== 'known') this.#knowledge = lacksStatus ? 'known' : 'unknown';
      return;
    }
    const { encrypted, stage, leader, applied, commit, rev } = status;
    if (Array.isArray(encrypted)) this.add(encrypted);
    if (this.#knowledge === 'known') return;
    const mayLag =
      Number(stage) >= FIRST_STAGE_WITH_POLICIES && (leader === null || Number(applied) < Number(commit));
    this.#knowledge = mayLag && rev < this.#confirmedRev ? 'unknown' : 'known';
  }

  confirmRevision(rev: number): void {
    this.#confirmedRev = rev;
  }

  /** The longest known prefix that may apply to a key. It may lie below the key, whose value can be a JSON object. */
  prefixOf(key: string): string | undefined {
    this.#policies ??= Array.from(this.#prefixes, prefix => ({ prefix }));
    let longest: string | undefined;
    for (const { prefix } of policiesNear(this.#policies, key))
      if ((key.startsWith(prefix) || prefix.startsWith(`${key}/`)) && prefix.length >= (longest?.length ?? 0))
        longest = prefix;
    return longest;
  }

  /** A request for one node must not wait for a leader, so it relies on that node's list. */
  covers(key: string, isLocal = false): boolean {
    const isListed = this.#knowledge === 'known' || (isLocal && this.#hasStatus);
    return !isListed || this.prefixOf(key) !== undefined;
  }

  get coversNothing(): boolean {
    return this.#knowledge === 'known' && this.#prefixes.size === 0;
  }
}
