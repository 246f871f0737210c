import type { TxnOp, WatchEvent } from '../../../client/client.ts';

/** Where mirrors store their checkpoints and election keys. These keys are never copied. */
export const MIRRORS_PREFIX = '/mirrors/';

export type MirrorWrite = Extract<TxnOp, { readonly op: 'set' | 'remove' }> & { readonly key: string };

/** The prefix of a mirror's own state in the target cluster. It ignores slashes at both ends of the target prefix. */
export function statePrefixOf(targetPrefix: string): string {
  return `${MIRRORS_PREFIX}${targetPrefix.replace(/^\/+/, '')}`.replace(/\/*$/, '/');
}

/** The keys that a mirror copies, and their names in the target cluster. */
export class PrefixMapping {
  readonly from: string;
  readonly to: string;

  constructor(from: string, to: string) {
    this.from = from;
    this.to = to;
  }

  get statePrefix(): string {
    return statePrefixOf(this.to);
  }

  /** Undefined for a key that is excluded from mirroring. */
  targetKeyOf(sourceKey: string): string | undefined {
    const targetKey = this.to + sourceKey.slice(this.from.length);
    return sourceKey.startsWith(MIRRORS_PREFIX) || targetKey.startsWith(MIRRORS_PREFIX)
      ? undefined
      : targetKey;
  }

  sourceKeyOf(targetKey: string): string {
    return this.from + targetKey.slice(this.to.length);
  }

  /**
   * The target write for a watch event (with `prev`), if any. Leased keys are not copied, since nothing would
   * remove their copies while the mirror is down. A target key is removed only if its source key had been copied;
   * otherwise the target owns it.
   */
  writeFor(event: WatchEvent): MirrorWrite | undefined {
    const key = this.targetKeyOf(event.key);
    if (key === undefined) return undefined;
    if (event.type === 'set' && event.lease === undefined) return { op: 'set', key, value: event.value };
    return event.prev && !('lease' in event.prev) ? { op: 'remove', key } : undefined;
  }
}
