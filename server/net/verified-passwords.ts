import { createHmac, timingSafeEqual } from 'node:crypto';
import { MAX_USERS } from '../../src/wire/limits.ts';
import type { Access } from '../state/access.ts';

/** With this many entries, those of replaced passwords and removed users are dropped. */
const MAX_ENTRIES = MAX_USERS + 1_000;

/** States that the password with this fingerprint matches this scrypt hash. */
export type VerifiedPassword = readonly [hash: string, fingerprint: string];

/** A fast hash of a password, in base64. The scrypt hash that it is checked against serves as its salt. */
export function fingerprintOf(password: string, hash: string): string {
  return createHmac('sha256', hash).update(password).digest('base64');
}

/**
 * The passwords that some node of the cluster has hashed, so that no node needs to hash them again.
 *
 * An entry names no user and grants nothing: a login looks up the user's current hash first. So an entry never becomes
 * wrong, and may arrive late, twice, or before the user does. A fingerprint allows fast guessing, so it must never
 * reach a disk, a log or a client.
 */
export class VerifiedPasswords {
  /** Called when this node has hashed a password itself. */
  onVerified: (entry: VerifiedPassword) => void = () => {};
  readonly #access: () => Access | undefined;
  #fingerprints = new Map<string, string>();

  constructor(access: () => Access | undefined) {
    this.#access = access;
  }

  has(hash: string): boolean {
    return this.#fingerprints.has(hash);
  }

  /** Not rate-limited, so the caller must throttle guesses. */
  matches(hash: string, fingerprint: string): boolean {
    const verified = this.#fingerprints.get(hash);
    return (
      verified?.length === fingerprint.length && timingSafeEqual(bytesOf(verified), bytesOf(fingerprint))
    );
  }

  /** Adds a password that this node has hashed, and announces it. */
  add(hash: string, fingerprint: string): void {
    if (this.matches(hash, fingerprint)) return;
    this.merge([[hash, fingerprint]]);
    this.onVerified([hash, fingerprint]);
  }

  merge(entries: readonly VerifiedPassword[]): void {
    if (this.#fingerprints.size >= MAX_ENTRIES) this.#fingerprints = new Map(this.current());
    for (const [hash, fingerprint] of entries) this.#fingerprints.set(hash, fingerprint);
  }

  /** The entries for the passwords that users have now. */
  *current(): Generator<VerifiedPassword> {
    for (const [, { hash }] of this.#access()?.users() ?? []) {
      const fingerprint = this.#fingerprints.get(hash);
      if (fingerprint !== undefined) yield [hash, fingerprint];
    }
  }
}

function bytesOf(fingerprint: string): Buffer {
  return Buffer.from(fingerprint, 'latin1');
}
