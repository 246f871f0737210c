import type { Configuration } from '../../src/raft/configuration.ts';
import { isNonNegativeInteger } from '../../src/raft/log.ts';
import { isBinaryKey } from '../../src/wire/binary-key.ts';
import { FEATURE_LEVEL } from '../../src/wire/feature-levels.ts';
import {
  type LeaseId,
  type LoggedFields,
  levelOfLeaseId,
  ROLE_LIMITS,
  SESSION_FIELDS,
} from '../../src/wire/fields.ts';
import { CONDITION_FIELDS, KEY_OPS } from '../../src/wire/key-ops.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import type { LoggedOp, Op } from '../../src/wire/op-traits.ts';
import { OPS, type OpName, type RequestOf, valueFieldOf, type WriteRequest } from '../../src/wire/ops.ts';
import { truncateText } from '../../src/wire/text.ts';
import type { FailedLogins } from './access-log.ts';

/** Advances the cluster time, in milliseconds, and expires leases and sessions. */
export interface TimeCommand {
  readonly op: 'time';
  readonly at: number;
  readonly epoch?: number;
  /** The maximum number of leases and keys that this entry expires. A lease is never split between entries. */
  readonly most?: number;
  /** Renewals that the leader confirmed without logging them. After the expiries, each TTL counts from its renewal. */
  readonly renewed?: readonly LastRenewal[];
}

/** With `ifRenewedAt`, it applies only if the lease's TTL still counts from that time (`conditionalClosing`). */
export type LastRenewal = readonly [lease: LeaseId, at: number, ifRenewedAt?: number];

/** Raises the cluster's feature level, once every member supports it. */
export interface UpgradeCommand {
  readonly op: 'upgrade';
  readonly level: number;
  /** The leader's raftline version. A node that does not support the level shows this version in its error. */
  readonly version: string;
}

/** In an `add`, `by` is the increment. In every other write in the log, it is the user's login. */
type AddRequest = RequestOf<'add'>;

/** Replicates failed logins, so that every node has them in its audit log. */
export interface FailedLoginsCommand {
  readonly op: 'refused';
  readonly logins: FailedLogins;
  readonly at: number;
  readonly epoch?: number;
}

/** Sets the key that signs auth tokens. It is ignored if the store already has one. */
export interface TokenKeyCommand {
  readonly op: 'token-key';
  readonly key: string;
  readonly at: number;
  readonly epoch?: number;
}

/** What the leader adds to a write, so that the history has its time and user. */
interface CommandMetadata {
  /** The cluster time at which the leader appended the write. Omitted if the previous timestamp is recent enough. */
  readonly at?: number;
  /** The wall-clock time, in Unix milliseconds, at which cluster time was 0. Stays in effect until set again. */
  readonly epoch?: number;
  /** The name in the client's certificate. Set only if it is not the name of a user. */
  readonly who?: string;
  /**
   * Set on a `txn` or `remove` whose results may exceed `LIMITS.line`. It identifies the request at the node that
   * received it, and is empty if that was the leader.
   */
  readonly ticket?: string;
  /** Extends a `renew` by this many milliseconds, during which the leader can confirm renewals without logging them. */
  readonly ahead?: number;
  /** The leader has emptied values that a schema violation keeps from being stored. */
  readonly withheld?: true;
}

/** The payload of a log entry for the state machine. A write by an authenticated user carries the login. */
export type Command =
  | (Exclude<WriteRequest, AddRequest> & CommandMetadata & { readonly by?: number })
  | (AddRequest & CommandMetadata & { readonly login?: number })
  | TimeCommand
  | FailedLoginsCommand
  | TokenKeyCommand
  | UpgradeCommand;

/** The field of a write that holds the user's login. */
export function loginField(op: string): 'by' | 'login' {
  return op === 'add' ? 'login' : 'by';
}

const { upgrades, logins, auditLog, batchedExpiry, signedTokens, unloggedRenewals } = FEATURE_LEVEL;

/** The feature level of each field of a command. The `op` entry is the level of the command itself. */
type LevelsOf<Content extends { readonly op: string }> = {
  readonly [Op in Content['op']]: {
    readonly [Field in keyof Extract<Content, { readonly op: Op }>]-?: number;
  };
};

/**
 * The minimum feature level of each internal command and field; client writes have theirs in `OPS`. The cluster's level
 * is the highest that every member supports, so a leader never appends a command that an older member cannot apply.
 *
 * A new command or field does not compile without a level, which must be one more than the last release's
 * `MAX_FEATURE_LEVEL`. Giving an old field a new meaning requires a new field.
 */
const INTERNAL_COMMAND_LEVELS: LevelsOf<
  TimeCommand | UpgradeCommand | FailedLoginsCommand | TokenKeyCommand | Configuration
> = {
  time: { op: 1, at: 1, epoch: auditLog, most: batchedExpiry, renewed: unloggedRenewals },
  refused: { op: auditLog, logins: auditLog, at: auditLog, epoch: auditLog },
  'token-key': { op: signedTokens, key: signedTokens, at: signedTokens, epoch: signedTokens },
  upgrade: { op: upgrades, level: upgrades, version: upgrades },
  configure: { op: 1, nodes: 1, voters: 1, old: 1, instances: 1, origin: 1 },
};

/** The level of a command or field that this version does not know. */
const UNKNOWN_LEVEL = Number.POSITIVE_INFINITY;

type FieldLevels = ReadonlyMap<unknown, number>;

const conditionLevels: FieldLevels = levelsOfFields(CONDITION_FIELDS);
const limitLevels: FieldLevels = levelsOfFields(ROLE_LIMITS);
const keyOpLevels: ReadonlyMap<unknown, FieldLevels> = new Map(
  Object.entries(KEY_OPS).map(([op, spec]) => [op, levelsOfOp(spec)]),
);
const writeLevels = new Map<unknown, FieldLevels>();
for (const [op, spec] of Object.entries<Op>(OPS)) {
  if (spec.kind !== 'change') continue;
  const levels = levelsOfOp(spec).set('at', 1).set(loginField(op), logins);
  if (op === 'txn' || op === 'remove') levels.set('ticket', FEATURE_LEVEL.largeResults);
  if (op === 'renew') levels.set('ahead', unloggedRenewals);
  if (spec.writesValue) levels.set('violations', FEATURE_LEVEL.policies);
  if (op === 'txn' || valueFieldOf(op as OpName) !== undefined)
    levels.set('withheld', FEATURE_LEVEL.withheldValues);
  if (spec.writesValue || spec.right === 'write')
    levels.set('documentViolation', FEATURE_LEVEL.standardSchemas);
  writeLevels.set(op, levels.set('epoch', auditLog).set('who', auditLog));
}
const commandLevels: ReadonlyMap<unknown, FieldLevels> = new Map([
  ...writeLevels,
  ...Object.entries(INTERNAL_COMMAND_LEVELS).map(
    ([op, levels]) => [op, new Map<unknown, number>(Object.entries(levels))] as const,
  ),
]);

function levelsOfOp(spec: LoggedOp) {
  return levelsOfFields({ ...spec.required, ...spec.optional }).set('op', spec.level);
}

function levelsOfFields(fields: LoggedFields): Map<unknown, number> {
  return new Map(Object.entries(fields).map(([name, { level }]) => [name, level]));
}

/** Whether a log entry is for the state machine rather than for Raft itself. */
export function isCommand(command: unknown): command is Command {
  if (typeof command !== 'object' || command === null || !('op' in command)) return false;
  return command.op !== 'configure' && commandLevels.has(command.op);
}

/** The highest feature level that this version supports. */
export const MAX_FEATURE_LEVEL = Math.max(
  ...Object.values(FEATURE_LEVEL),
  ...[conditionLevels, ...keyOpLevels.values(), ...commandLevels.values()].flatMap(fieldLevels => [
    ...fieldLevels.values(),
  ]),
);

/** The level of each command and field, keyed by strings such as "set key". A test compares them with releases. */
export const COMMAND_LEVELS: Readonly<Record<string, number>> = Object.fromEntries([
  ...[...commandLevels].flatMap(([op, fieldLevels]) => qualifiedLevels(`${op}`, fieldLevels)),
  ...[...keyOpLevels].flatMap(([op, fieldLevels]) => qualifiedLevels(`txn ${op}`, fieldLevels)),
  ...qualifiedLevels('if', conditionLevels),
  ...qualifiedLevels('limits', limitLevels),
]);

function qualifiedLevels(op: string, fieldLevels: FieldLevels): [name: string, level: number][] {
  return [...fieldLevels].map(([name, level]) => [`${op} ${name}`, level]);
}

/**
 * An operator has pinned the cluster's feature level, so that every member can be downgraded. All members persist the
 * hold until the level rises.
 */
export interface LevelHold {
  readonly level: number;
  /** When the hold started, in Unix milliseconds. */
  readonly since: number;
}

/** The hold in a file or a message; undefined if there is none. */
export function parseLevelHold(content: unknown): LevelHold | undefined {
  const { level, since } = (content ?? {}) as Readonly<Record<string, unknown>>;
  return isNonNegativeInteger(level) && isNonNegativeInteger(since) ? { level, since } : undefined;
}

/**
 * The operations and fields, such as `add ttl`, that this version supports but a cluster at `level` rejects. Session
 * fields are omitted, since client libraries send them automatically and only at the right level.
 */
export function featuresAboveLevel(level: number): string[] {
  const writeFeatures = Object.entries<Op>(OPS).flatMap(([op, spec]) => {
    if (spec.kind !== 'change') return [];
    return spec.level > level ? [op] : fieldsAboveLevel(op, { ...spec.required, ...spec.optional }, level);
  });
  return [...writeFeatures, ...fieldsAboveLevel('if', CONDITION_FIELDS, level)];
}

function fieldsAboveLevel(op: string, fields: LoggedFields, level: number): string[] {
  return Object.entries(fields).flatMap(([name, field]) =>
    field.level > level && !Object.hasOwn(SESSION_FIELDS, name) ? [`${op} ${name}`] : [],
  );
}

/** Describes the part of a command that this version does not know. */
export function describeUnknownCommand(command: unknown): string {
  const { op, level, version } = (command ?? {}) as Partial<UpgradeCommand>;
  if (op === 'upgrade' && Number(level) > MAX_FEATURE_LEVEL)
    return `an upgrade to feature level ${level}, which raftline ${version} supports, but this version does not`;
  const name = JSON.stringify(truncateText(String(op)));
  if (!commandLevels.has(op)) return `the command ${name}, which this version of raftline does not know`;
  return `a command ${name} with a field that this version of raftline does not know`;
}

/** A file was written by a newer version. This version cannot read it, and must not modify it. */
export class FutureFormatError extends Error {}

/** The cluster has committed an entry that this version cannot apply. The node must stop, or it would diverge. */
export class OutdatedVersionError extends Error {
  /** The command of the entry; undefined if it is a snapshot that this version cannot read. */
  readonly command: unknown;

  constructor(id: string, reason: string, command?: unknown) {
    super(
      `${id} is stopping with its data intact: ${reason}. Start it with the version that the other nodes run, or a later one`,
    );
    this.name = 'Outdated';
    this.command = command;
  }
}

/** The minimum feature level for a command; infinite if this version does not know all of it. */
export function requiredFeatureLevel(command: unknown): number {
  if (command === null) return 1; // a new leader's no-op
  const level = lookUpLevel(commandLevels, command);
  const { op, level: targetLevel } = command as Partial<UpgradeCommand>;
  return op === 'upgrade' ? Math.max(level, Number(targetLevel)) : level;
}

function lookUpLevel(levelsByOp: ReadonlyMap<unknown, FieldLevels>, content: unknown): number {
  if (typeof content !== 'object' || content === null || !('op' in content)) return UNKNOWN_LEVEL;
  const fieldLevels = levelsByOp.get(content.op);
  return fieldLevels === undefined ? UNKNOWN_LEVEL : requiredLevelOfFields(fieldLevels, content);
}

/** For fields whose items can need a higher level than the field itself: a function that returns an item's level. */
const NESTED_FIELD_LEVELS = new Map<string, (item: unknown) => number>([
  ['if', item => levelOfObject(conditionLevels, item)],
  ['limits', item => levelOfObject(limitLevels, item)],
  ['then', item => lookUpLevel(keyOpLevels, item)],
  ['else', item => lookUpLevel(keyOpLevels, item)],
  // Older versions know these fields, but not all their values.
  ['lease', item => levelOfLeaseId(item as LeaseId)],
  ['leases', item => levelOfLeaseId(item as LeaseId)],
  ['ttl', item => (Number(item) > LIMITS.ttl ? FEATURE_LEVEL.etcdLeaseRanges : 1)],
  ['unset', item => writeLevels.get('set-policy')?.get(item) ?? UNKNOWN_LEVEL],
  ...['key', 'to', 'prefix', 'after', 'read', 'write'].map(name => [name, levelOfKey] as const),
]);

function levelOfKey(key: unknown): number {
  return typeof key === 'string' && isBinaryKey(key) ? FEATURE_LEVEL.binaryKeys : 1;
}

function requiredLevelOfFields(fieldLevels: FieldLevels, content: object): number {
  let level = 1;
  for (const name in content) {
    level = Math.max(level, fieldLevels.get(name) ?? UNKNOWN_LEVEL);
    const levelOfItem = NESTED_FIELD_LEVELS.get(name);
    if (levelOfItem === undefined) continue;
    const items = (content as Readonly<Record<string, unknown>>)[name];
    if (!Array.isArray(items)) level = Math.max(level, levelOfItem(items));
    else for (const item of items) level = Math.max(level, levelOfItem(item));
  }
  return level;
}

function levelOfObject(fieldLevels: FieldLevels, content: unknown): number {
  return typeof content === 'object' && content !== null
    ? requiredLevelOfFields(fieldLevels, content)
    : UNKNOWN_LEVEL;
}
