import type { Socket } from 'node:net';
import { isLoopback, parseAddress } from '../../src/wire/address.ts';
import type { Security } from '../net/security.ts';
import type { VerifiedPassword, VerifiedPasswords } from '../net/verified-passwords.ts';
import type { Frame } from '../ports/transport.ts';

/** About 35 kB, or 50 kB when sealed. */
const ENTRIES_PER_FRAME = 250;

/** The part of a `PeerLink` that decides whether and how it carries passwords. */
export interface PasswordLink {
  readonly isEncrypted?: boolean;
  readonly isUp: boolean;
  send(frame: Frame): boolean;
}

/**
 * Exchanges `VerifiedPasswords` with the other nodes. A node sends all of them when a link comes up, and each new one at
 * once. A restarted node thus has them before clients fail over to it, whose leases would not outlast hundreds of hashes.
 *
 * Only members may read or add a fingerprint. Without TLS, they are therefore sealed with the cluster secret. Without
 * a secret too, they do not leave the machine.
 */
export class PasswordSharing {
  readonly #passwords: VerifiedPasswords;
  readonly #secret: Security['secret'];

  constructor(passwords: VerifiedPasswords, secret: Security['secret']) {
    this.#passwords = passwords;
    this.#secret = secret;
  }

  /** Sends these entries, by default all, to the peer at `address`. A lost one only costs that peer a hash. */
  send(
    link: PasswordLink,
    address: string,
    entries: Iterable<VerifiedPassword> = this.#passwords.current(),
  ): void {
    const mayBeUnsealed = link.isEncrypted || this.#isTrustedHost(parseAddress(address).host);
    for (const unsent = link.isUp ? [...entries] : []; unsent.length > 0;) {
      const json = JSON.stringify(unsent.splice(0, ENTRIES_PER_FRAME));
      const content = mayBeUnsealed ? json : this.#secret?.seal(json);
      if (content !== undefined) link.send({ header: { type: 'passwords', content }, lines: [] });
    }
  }

  /** Ignores a message that is not known to come from a member. */
  receive({ content }: Frame['header'], socket: Socket | undefined): void {
    if (typeof content !== 'string' || socket === undefined) return;
    const mayBeUnsealed = 'encrypted' in socket || this.#isTrustedHost(socket.remoteAddress ?? '');
    this.#passwords.merge(parseEntries(mayBeUnsealed ? content : this.#secret?.unseal(content)));
  }

  /** A node without a secret trusts every user of its machine. */
  #isTrustedHost(host: string): boolean {
    return this.#secret === undefined && isLoopback(host);
  }
}

/** Unreadable content must not close the connection: while a cluster adopts a secret, only some nodes can unseal. */
function parseEntries(json = ''): VerifiedPassword[] {
  try {
    return (JSON.parse(json) as unknown[]).filter(isEntry);
  } catch {
    return [];
  }
}

function isEntry(entry: unknown): entry is VerifiedPassword {
  return Array.isArray(entry) && typeof entry[0] === 'string' && typeof entry[1] === 'string';
}
