/* What `plan` takes and returns. */

import type { Condition } from '../../../src/wire/key-ops.ts';
import type { KeyRange } from '../../../src/wire/key-ranges.ts';
import type { EncryptionPolicy } from '../../document/encrypted.ts';
import type { PathPatterns } from '../../document/path-patterns.ts';
import type { JsonParser } from '../../document/tree.ts';
import type { ReadFinding } from '../reading/warnings.ts';
import type { HiddenKey, PlanFinding } from './warnings.ts';

export interface PlanPolicy extends EncryptionPolicy {
  readonly sensitive?: readonly string[] | undefined;
  readonly partial?: boolean | undefined;
  /** Whether `apply` has written this prefix. Undefined if that is not known. */
  readonly isApplied?: boolean | undefined;
  /** The patterns that a manifest encrypts in a layer without recipients. No secret can be stored there. */
  readonly forbidden?: readonly string[] | undefined;
  /** Set if `apply` has given the layer a base, whose key is gone, as after `remove --prefix`. */
  readonly hasLostBase?: boolean | undefined;
}

/** A value. It has a `key` and a `mod` revision if it was read from the store. */
export interface Version {
  readonly value: string | null;
  readonly key?: string;
  readonly mod?: number;
  readonly lease?: number;
  /** The value with its ciphertext decrypted, if the goal was made from that. */
  readonly plain?: string;
}

/** The part of the store that a goal can affect. */
export interface Target {
  /** What the changed keys begin with. Outside it, only the outlines that list those keys are written. */
  readonly base: string;
  /** By key: the affected keys, and the values and outlines of the directories around them. */
  readonly entries: ReadonlyMap<string, Version>;
  /** By key: further stored keys that a new key may conflict with. The plan neither changes nor guards them. */
  readonly neighbours?: ReadonlyMap<string, Version>;
  readonly policies: readonly PlanPolicy[];
  /** By key: the keys that name the bases of the affected layers, and all keys of those bases. */
  readonly baseEntries?: ReadonlyMap<string, Version>;
  /** How the policies spell a key. Only in a namespace can two strings name the same key. */
  readonly canonicalKey?: (key: string) => string;
  /** The ranges whose keys without a lease must stay as they were at `rev`, when they were read. */
  readonly guarded?: { readonly rev: number; readonly ranges: readonly GuardedRange[] };
}

interface GuardedRange extends KeyRange {
  /** How many such keys it has, if `entries` lacks some. */
  readonly count?: number;
}

interface NewValues {
  /** By key. The outlines among them describe these keys only. */
  readonly values: ReadonlyMap<string, Version>;
  /** Whether a stored key that `values` lacks is to be removed. */
  readonly removes?: (key: string) => boolean;
  /** Whether a key must stay as it is, as one whose value is masked in a file. */
  readonly keeps?: (key: string) => boolean;
  /** Whether the values are no whole document, but a batch of bulk data. Outlines are then not merged. */
  readonly isVerbatim?: boolean;
}

/**
 * Stores the keys of a file. A blank, null or missing value leaves a stored secret alone. Only an import replaces keys
 * that have a lease, since those would expire.
 */
export interface ImportGoal extends NewValues {
  readonly kind: 'import';
  /** Whether the diff is shown for approval, so that no written key may change before it is applied. */
  readonly isReviewed?: boolean;
  /** The mod revisions of the JSON objects that the file's members may have been merged into, by key. */
  readonly mergedMods?: ReadonlyMap<string, number> | undefined;
  /** Whether the file is the JSON lines of `export`. Its values were stored once, so none is a placeholder or a typo. */
  readonly isExport?: boolean | undefined;
  /** Parses a JSON value whose secrets stay. It must keep the digits of numbers. */
  readonly parseJson: JsonParser;
}

/** Stores what a user has made of the stored values. */
export interface EditGoal extends NewValues {
  readonly kind: 'edit';
}

/** Stores values that a user has given for their keys: with `set` or `txn`, or in an editor or the console. */
export interface KeysGoal extends Pick<NewValues, 'values' | 'removes'> {
  readonly kind: 'set';
}

/** Stores a file that holds its secrets as ciphertext, so whatever happens to them is intended. */
export interface ApplyGoal extends NewValues {
  readonly kind: 'apply';
}

/** Stores the values of a program, of another prefix, or of an earlier revision. */
export interface CopyGoal extends NewValues {
  readonly kind: 'update' | 'promote' | 'rollback';
  /** Whether a key is one of those that may change. The others are their surroundings. */
  readonly selects: (key: string) => boolean;
  /** The paths to leave alone. */
  readonly exclusion: PathPatterns;
  /** What the keys begin with in the source, if there is one. */
  readonly sourceBase?: string;
  /** What the outlines around the source say about `values`, by the keys that they would have around the target. */
  readonly outerOutlines?: ReadonlyMap<string, string>;
  readonly includesEncrypted?: boolean;
  /** The keys that the caller has named for removal. */
  readonly namedRemovals?: ReadonlySet<string>;
}

/** Renames keys, so that they begin with the base of the target instead of `from`. */
export interface MoveGoal {
  readonly kind: 'move';
  readonly from: string;
  /** Whether a key is one of those that move, in this batch or in another. */
  readonly selects: (key: string) => boolean;
  /** This batch, by the old keys. */
  readonly moved: ReadonlyMap<string, Version>;
  readonly overwrites: boolean;
  /** The new texts of the base keys, by their old keys. Undefined for one that is only removed. */
  readonly bases?: ReadonlyMap<string, string | undefined>;
}

/** Writes the secrets again, so that they are encrypted for the current recipients. Ciphertext needs its `plain` text. */
export interface RotateGoal {
  readonly kind: 'rotate';
  /** The keys that the rotating identity will not be able to decrypt afterwards. */
  readonly unreadable: ReadonlySet<string>;
}

export type ValuesGoal = ImportGoal | EditGoal | ApplyGoal | CopyGoal;
export type Goal = ValuesGoal | KeysGoal | MoveGoal | RotateGoal;

/** Sets a key, or removes it if there is no `after`. A secret in `after` may be plain: the client encrypts every write. */
export interface Write {
  readonly key: string;
  readonly before: Version | undefined;
  readonly after: Version | undefined;
  /** Set if the write is valid only while the key has this mod revision. 0 stands for an absent key. */
  readonly guard?: number | undefined;
  /** The lease of the key afterwards. */
  readonly lease?: number | 'kept' | undefined;
}

export type SkipReason = 'withheld' | 'pinned' | 'encrypted' | 'sensitive';

export interface Plan extends Draft {
  /** These hold while the guarded ranges of the target are unchanged. */
  readonly conditions: readonly (Condition & KeyRange)[];
}

/** A plan before its guards are added. */
export interface Draft {
  /** Outlines come first, so that each batch of a large change is validated with them. Removals come last. */
  readonly writes: readonly Write[];
  readonly findings: readonly (PlanFinding | ReadFinding)[];
  /** The keys that readers will not see. The findings name only the first few. */
  readonly hidden?: readonly HiddenKey[];
  /** The keys of the goal that already have their values, by key. */
  readonly unchanged?: ReadonlyMap<string, string>;
  /** The secrets that stay, although the imported file has another value for them. */
  readonly kept?: readonly string[];
  /** The keys that differ from the goal, but that a pattern or a policy protects. */
  readonly skipped?: ReadonlyMap<string, SkipReason>;
  /** The keys that are left alone because they have a lease in the target or in the source. */
  readonly leased?: readonly string[];
}
