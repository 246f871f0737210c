import type { Command } from '../../server/state/command-levels.ts';
import type { Position } from '../../src/raft/log.ts';
import type { WriteRequest } from '../../src/wire/ops.ts';
import { PASSWORD_KEY, PIN_KEY, PLAIN_TEXT, SECRET_PREFIX } from '../generator/secrets.ts';
import type { Model } from '../model/model.ts';
import { valueWritesIn } from '../model/withheld.ts';
import { violated } from './violation.ts';

/** Checks that no entry has plain text for an encrypted key, or a sensitive value that its schema rejects. */
export class SecretChecker {
  readonly #model: Model;
  /** The writes in sessions whose plain text was logged before a policy forbade that. A retry may log it again. */
  readonly #revealed = new Set<string>();

  constructor(model: Model) {
    this.#model = model;
  }

  onCommand(command: Command, { index }: Position): undefined {
    const write = command as WriteRequest;
    const keys = valueWritesIn(write).flatMap(op =>
      op.op === 'set' && op.value === PLAIN_TEXT ? [op.key] : [],
    );
    if (keys.length === 0) return;
    const name = `${write.session} ${write.seq}`;
    const key = keys.find(each => this.#isProtected(each));
    if (key !== undefined && !this.#revealed.has(name))
      violated('no secret is logged', `entry ${index} has the plain text of ${key}`);
    if (write.session !== undefined) this.#revealed.add(name);
  }

  #isProtected(key: string): boolean {
    const { schema, sensitive, encrypt } = this.#model.policies.byPrefix.get(SECRET_PREFIX) ?? {};
    if (key === PASSWORD_KEY) return encrypt !== undefined;
    return key === PIN_KEY && schema !== undefined && sensitive !== undefined;
  }
}
