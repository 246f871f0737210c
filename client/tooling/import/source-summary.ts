import { isBaseKey } from '../../../config/document/base.ts';
import { policiesNear } from '../../../config/document/policy-index.ts';
import type { PlanPolicy } from '../../../config/engine/plan.ts';
import { isSuspectAnywhere } from '../../../config/engine/secrets.ts';
import { commonPrefixOf } from '../../keys/prefixes.ts';
import { comparedCharsOf, MAX_COMPARED_CHARS } from '../read/stored-members.ts';

/** What the pass that validates the source of an import has seen. It spares the planner its own passes over bulk data. */
export class SourceSummary {
  /** Whether a key names the base of a layer. */
  hasBaseKeys = false;
  #comparedChars = 0;
  #hasSuspects = false;
  #commonPrefix: string | undefined;

  add(key: string, value: string): void {
    this.#comparedChars += comparedCharsOf(key, value);
    this.hasBaseKeys ||= isBaseKey(key);
    this.#hasSuspects ||= isSuspectAnywhere(value);
    this.#commonPrefix = commonPrefixOf(this.#commonPrefix ?? key, key);
  }

  /** Whether the keys are too many to be compared in memory. Each must have been added only once. */
  get isBulk(): boolean {
    return this.#comparedChars > MAX_COMPARED_CHARS;
  }

  /** What all keys begin with. */
  get commonPrefix(): string {
    return this.#commonPrefix ?? '';
  }

  /** False if `mayBeRefused` is false for every key. */
  mayBeRefused(policies: readonly PlanPolicy[]): boolean {
    const near = policiesNear(policies, this.commonPrefix);
    return (
      this.#hasSuspects ||
      near.some(({ encrypt, sensitive, forbidden }) => (encrypt ?? sensitive ?? forbidden) !== undefined)
    );
  }
}
