import type { WriteRequest } from '../../src/wire/ops.ts';
import type { Rng } from '../core/rng.ts';
import type { Model } from '../model/model.ts';
import { DOCUMENT_PREFIX, DocumentOperations } from './documents.ts';
import { weighted } from './key-operations.ts';
import { ENCRYPTION, SECRET_PREFIX, SecretOperations } from './secrets.ts';

/** A user who may write the document at some times, and not at others. */
const EDITOR = 'editor';
const EDITOR_ROLE = 'editors';
/** A leader searches for plain text only if some prefix is encrypted. This one always is. */
const VAULT_PREFIX = '/vault/';
const ROOT_HASH = `$scrypt$ln=10,r=8,p=1$${'c'.repeat(22)}$${'b'.repeat(43)}`;

/**
 * Generates both sides of a race: changes of the rules by which a leader judges writes, and writes whose verdict those
 * changes reverse. It takes the current rules from the model.
 */
export class RuleRaces {
  readonly #rng: Rng;
  readonly #model: Model;
  readonly #documents: DocumentOperations;
  readonly #secrets: SecretOperations;

  constructor(rng: Rng, model: Model) {
    this.#rng = rng;
    this.#model = model;
    this.#documents = new DocumentOperations(rng.fork());
    this.#secrets = new SecretOperations(rng.fork());
  }

  get editorLogin(): number | undefined {
    return this.#model.accounts.users.get(EDITOR)?.id;
  }

  /** A write that the races need first; undefined if there is none. Other clients may undo any of them. */
  missingSetup(): WriteRequest | undefined {
    const { accounts, policies } = this.#model;
    const document = policies.byPrefix.get(DOCUMENT_PREFIX);
    if (document?.schema === undefined || document.partial) return this.#setSchema();
    if (policies.byPrefix.get(VAULT_PREFIX)?.encrypt === undefined)
      return { op: 'set-policy', prefix: VAULT_PREFIX, ...ENCRYPTION };
    if (!accounts.users.has('root')) return { op: 'set-user', user: 'root', hash: ROOT_HASH, all: true };
    if (!accounts.isOn) return { op: 'access', on: true };
    if (!accounts.users.has(EDITOR)) return { op: 'set-user', user: EDITOR };
    // The schema may reject most imports.
    return this.#documentEntries().length === 0 && this.#rng.chance(0.5)
      ? this.#documents.import()
      : undefined;
  }

  /** Gives the editor the permission for the document, or takes it away. */
  permissionChange(): WriteRequest {
    const { users, roles } = this.#model.accounts;
    const mayWrite = (roles.get(EDITOR_ROLE)?.write.length ?? 0) > 0;
    const hasRole = users.get(EDITOR)?.roles.includes(EDITOR_ROLE) === true;
    const changesRole = mayWrite === hasRole ? !roles.has(EDITOR_ROLE) || this.#rng.chance(0.5) : hasRole;
    if (!changesRole && roles.has(EDITOR_ROLE))
      return { op: 'set-user', user: EDITOR, roles: hasRole ? [] : [EDITOR_ROLE] };
    return { op: 'set-role', role: EDITOR_ROLE, write: mayWrite ? [] : [DOCUMENT_PREFIX] };
  }

  policyChange(): WriteRequest {
    const prefix = SECRET_PREFIX;
    const { encrypt, schema } = this.#model.policies.byPrefix.get(prefix) ?? {};
    const remove = { op: 'remove-policy', prefix } as const;
    return weighted<WriteRequest>(this.#rng, [
      [3, () => (encrypt === undefined ? this.#secrets.encrypt() : remove)],
      [2, () => (schema === undefined ? this.#secrets.setSchema() : remove)],
      [1, () => this.#setSchema()],
    ]);
  }

  /** Mostly a removal, since only the rules that span keys can reject one. */
  documentWrite(): WriteRequest {
    const rng = this.#rng;
    const entries = this.#documentEntries();
    if (entries.length === 0 || rng.chance(0.4)) return this.#documents.write();
    const { key, lease } = rng.pick(entries);
    return lease !== undefined && rng.chance(0.5) ? { op: 'revoke', lease } : { op: 'remove', key };
  }

  secretWrite(): WriteRequest {
    return this.#secrets.write();
  }

  /** A write that the leader needs several time slices to judge. */
  longWrite(): WriteRequest {
    return this.#rng.chance(0.6) ? this.#secrets.longTxn() : this.#documents.import();
  }

  #setSchema(): WriteRequest {
    const isPartial = this.#model.policies.byPrefix.get(DOCUMENT_PREFIX)?.partial;
    return { ...this.#documents.setSchema(), ...(isPartial && { partial: false }) };
  }

  #documentEntries() {
    return this.#model.keys.select({ prefix: DOCUMENT_PREFIX });
  }
}
