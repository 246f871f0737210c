/* What the policies mean for a plan: which keys it leaves alone, and how it compares and copies encrypted values. */
import { encryptedParts, isCiphertext, isPinned } from '../../src/document/encrypted.ts';
import { excerpt } from '../../src/wire/text.ts';
import { localError } from '../errors.ts';
import type { ClientContext } from '../recipes/context.ts';
import type { Comparable } from '../recipes/diff.ts';
import type { Replacement } from '../recipes/diff-id.ts';
import { Exclusion } from '../recipes/exclusion.ts';
import type { KeyState } from '../recipes/key-state.ts';
import type { Policy } from '../recipes/policies.ts';
import type { Identity } from './identity.ts';

export interface ProtectionRules {
  readonly policies: readonly Policy[];
  readonly identity: Identity | undefined;
  /** The bases of the target and the source, if the plan leaves their encrypted keys alone. Otherwise empty. */
  readonly encryptedBases: readonly string[];
  readonly keepsPinned: boolean;
}

export class PlanProtection {
  readonly #context: ClientContext;
  readonly #target: KeyState;
  readonly #rules: ProtectionRules;
  /** The pinned globs with their prefixes, to find them among the members of a JSON value. */
  readonly #pinnedMembers: Exclusion;

  constructor(context: ClientContext, target: KeyState, rules: ProtectionRules) {
    this.#context = context;
    this.#target = target;
    this.#rules = rules;
    const namespace = context.absoluteKey('');
    this.#pinnedMembers = new Exclusion(
      rules.policies.flatMap(({ prefix, base, pinned = [] }) => {
        const start =
          base === undefined ? context.absoluteKey(prefix) : namespace.slice(0, -base.length || undefined);
        return pinned.map(pattern => start + pattern.replace(/^\//, ''));
      }),
    );
  }

  /** Whether a change of a path must be left out, because one of its values has an encrypted part. */
  isEncrypted(path: string, ...values: readonly (string | null)[]): boolean {
    const { policies, encryptedBases } = this.#rules;
    return encryptedBases.some(base =>
      values.some(
        value => value !== null && encryptedParts(policies, this.#keyOf(path, base), value).length > 0,
      ),
    );
  }

  isPinned(path: string): boolean {
    return this.#rules.keepsPinned && isPinned(this.#rules.policies, this.#keyOf(path));
  }

  changesPinnedMember(path: string, before: string | null, after: string | null): boolean {
    const key = this.#context.absoluteKey(this.#target.base + path);
    return this.#rules.keepsPinned && this.#pinnedMembers.isChangedBy(key, before, after);
  }

  /** Replaces each entry whose plain text the target already has by the target's own, so that it is no difference. */
  async withoutReencryptions(goal: Comparable['entries']): Promise<Comparable['entries']> {
    const { policies, identity } = this.#rules;
    if (identity === undefined) return goal;
    const entries = new Map(goal);
    for (const [path, entry] of goal) {
      const { value: stored = null } = this.#target.entries.get(path) ?? {};
      if (stored === null || entry.value === null || stored === entry.value) continue;
      if (await identity.isStored(policies, this.#keyOf(path), stored, entry.value))
        entries.set(path, { ...entry, value: stored });
    }
    return entries;
  }

  /**
   * Decrypts the values that a plan copies, so that they are validated and encrypted for the target's current recipients
   * like any write. Their own recipients may be those of another environment, or may have been replaced since.
   */
  async decryptCopies(replacements: readonly Replacement[]): Promise<Replacement[]> {
    const { policies, identity } = this.#rules;
    const decrypted: Replacement[] = [];
    for (const replacement of replacements) {
      const { after } = replacement;
      const key = this.#context.canonicalKey(replacement.key);
      const value = after?.value ?? '';
      if (
        after?.key === undefined ||
        !encryptedParts(policies, key, value).some(({ text }) => isCiphertext(text))
      )
        decrypted.push(replacement);
      else if (identity === undefined) {
        const message = `${excerpt(after.key)} must be encrypted again for the current recipients of ${excerpt(key)}, which needs an identity; nothing was written`;
        throw localError('BAD_REQUEST', message, { op: 'txn' }, { key: after.key, field: 'identity' });
      } else
        decrypted.push({
          ...replacement,
          after: { ...after, value: await identity.decryptForWriting(policies, key, value, after.key) },
        });
    }
    return decrypted;
  }

  #keyOf(path: string, base = this.#target.base): string {
    return this.#context.canonicalKey(base + path);
  }
}
