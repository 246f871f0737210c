import type { Client, StatusReply } from '../../../client/client.ts';
import { isSuccessorOf } from '../../../client/tooling/cluster/lineage.ts';
import { parseJson } from '../../../src/wire/json.ts';
import { quoteIfNeeded } from '../../program/output.ts';
import type { PrefixMapping } from './prefix-mapping.ts';

/** The mirror cannot continue until the operator changes its options or one of the clusters. */
export class MirrorConfigError extends Error {}

/**
 * The checkpoint of a copy. It is a key in the target cluster, written in the same transaction as the copied changes.
 * Other versions read it too, so fields can only be added.
 */
export interface MirrorPosition {
  /** The source prefix. */
  readonly from: string;
  /** The target prefix. Version 0.3.0 did not record it. */
  readonly to?: string;
  /** The `cluster` and `origin` of the source. */
  readonly cluster: string | null;
  readonly origin: string | undefined;
  /** The `ancestors` of the source, if it has any. */
  readonly ancestors?: readonly string[] | undefined;
  /** The copy has all changes up to this revision. */
  readonly rev: number;
  /** How many events of the next revision are already applied, if it is too large for one transaction. */
  readonly part?: number;
  /** A resync is in progress, and must restart if it is interrupted. */
  readonly comparing?: true;
  /** When the checkpoint was written, according to the mirror's clock. */
  readonly at: string;
}

export type SourceIdentity = Pick<StatusReply, 'cluster' | 'origin' | 'ancestors'>;

export const POSITION_SUFFIX = 'position';

export function positionKeyOf(mapping: PrefixMapping): string {
  return mapping.statePrefix + POSITION_SUFFIX;
}

/** Reads the checkpoint. `mod` is its mod revision, or 0 if there is no checkpoint. */
export async function readPosition(
  target: Client,
  mapping: PrefixMapping,
): Promise<{ readonly mod: number; readonly position: MirrorPosition | undefined }> {
  const key = positionKeyOf(mapping);
  const { mod, value } = await target.get(key);
  return { mod, position: value === null ? undefined : parsePosition(key, value) };
}

export function parsePosition(key: string, value: string): MirrorPosition {
  const position = parseJson(value) as Partial<MirrorPosition> | null | undefined;
  if (typeof position?.from === 'string' && Number.isSafeInteger(position.rev))
    return position as MirrorPosition;
  throw new MirrorConfigError(
    `${quoteIfNeeded(key)} in the target cluster is not a mirror checkpoint: remove it to start over`,
  );
}

/** Stricter than the client's `isSameCluster`: a missing origin matches only another missing origin. */
export function hasSameClusterAndOrigin(
  first: Pick<MirrorPosition, 'cluster'> & { readonly origin?: string | undefined },
  other: SourceIdentity,
): boolean {
  return first.cluster === other.cluster && first.origin === other.origin;
}

/** Whether the source is the checkpoint's cluster, or a successor of it. */
export function sharesLineage(position: MirrorPosition, source: SourceIdentity): boolean {
  return hasSameClusterAndOrigin(position, source) || isSuccessorOf(source, position);
}

export function hasSamePrefixes({ from, to }: MirrorPosition, mapping: PrefixMapping): boolean {
  return from === mapping.from && (to ?? mapping.to) === mapping.to;
}

/** Whether the mirror can catch up from the checkpoint without a resync. */
export function canResume(position: MirrorPosition, source: SourceIdentity, mapping: PrefixMapping): boolean {
  return (
    hasSameClusterAndOrigin(position, source) &&
    hasSamePrefixes(position, mapping) &&
    position.comparing !== true
  );
}
