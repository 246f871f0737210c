import type { Configuration } from '../raft/configuration.ts';
import { isNonNegativeInteger } from '../raft/log.ts';
import { FEATURE_LEVEL } from '../wire/feature-levels.ts';
import { type LoggedFields, ROLE_LIMITS } from '../wire/fields.ts';
import { CONDITION_FIELDS, KEY_OPS } from '../wire/key-ops.ts';
import { OPS, type Op, type RequestOf, SESSION_FIELDS, type WriteRequest } from '../wire/ops.ts';
import { truncateText } from '../wire/text.ts';
import type { FailedLogins } from './access-log.ts';

/** Advances the cluster time, in milliseconds, and ends expired leases and sessions. */
export interface TimeCommand {
  readonly op: 'time';
  readonly at: number;
  readonly epoch?: number;
  /** The most leases and keys that this entry removes, except that it ends each lease with all its keys. Then others follow. */
  readonly most?: number;
}

/** Raises the level of the cluster, once every member knows it. */
export interface UpgradeCommand {
  readonly op: 'upgrade';
  readonly level: number;
  /** The version of the leader's program. A node that does not know the level tells its operator to install this version. */
  readonly version: string;
}

/** An `add` of a client. In all other changes of the log, `by` is the login of the user. */
type AddRequest = RequestOf<'add'>;

/** Tells of logins that were refused, so that all nodes have them among the changes. */
export interface FailedLoginsCommand {
  readonly op: 'refused';
  readonly logins: FailedLogins;
  readonly at: number;
  readonly epoch?: number;
}

/** What a leader adds to changes, so that the history can say when each was made, and by whom. */
interface CommandMetadata {
  /** The cluster time when the leader appended the change. A change without it was appended less than a moment later. */
  readonly at?: number;
  /** The time of day when cluster time was 0, in milliseconds since 1970. It holds until an entry has another. */
  readonly epoch?: number;
  /** The name in the certificate of the client, if no user has this name. */
  readonly who?: string;
}

/**
 * A command for the state machine, in an entry of the log. If the user had logged in, the change has the login (see
 * `loginField`).
 */
export type Command =
  | (Exclude<WriteRequest, AddRequest> & CommandMetadata & { readonly by?: number })
  | (AddRequest & CommandMetadata & { readonly login?: number })
  | TimeCommand
  | FailedLoginsCommand
  | UpgradeCommand;

/** The field with the login of the user who asked for a change. The `by` of an `add` is the number to add. */
export function loginField(op: string): 'by' | 'login' {
  return op === 'add' ? 'login' : 'by';
}

const { upgrades, logins, auditLog, batchedExpiry } = FEATURE_LEVEL;

/** The level of each field of a command, that of the command itself under `op`. */
type LevelsOf<Content extends { readonly op: string }> = {
  readonly [Op in Content['op']]: {
    readonly [Field in keyof Extract<Content, { readonly op: Op }>]-?: number;
  };
};

/**
 * The commands that the log may contain, each with its lowest level of the cluster. The level is a number that the nodes agree
 * on: the highest that every member knows. So a leader never appends a command that an older member does not know.
 *
 * These are the commands that the nodes write themselves. The changes of clients have their levels in `OPS`. Whoever
 * adds a command or a field states its level, or the program does not compile: one more than `MAX_FEATURE_LEVEL` was in the last
 * release. A new meaning of an old field needs a field of its own that says so.
 */
const INTERNAL_COMMAND_LEVELS: LevelsOf<TimeCommand | UpgradeCommand | FailedLoginsCommand | Configuration> =
  {
    time: { op: 1, at: 1, epoch: auditLog, most: batchedExpiry },
    refused: { op: auditLog, logins: auditLog, at: auditLog, epoch: auditLog },
    upgrade: { op: upgrades, level: upgrades, version: upgrades },
    configure: { op: 1, nodes: 1, voters: 1, old: 1, instances: 1, origin: 1 },
  };

/** The level of a command or field that this version of the program does not know. */
const UNKNOWN_LEVEL = Number.POSITIVE_INFINITY;

type FieldLevels = ReadonlyMap<unknown, number>;

const conditionLevels: FieldLevels = levelsOfFields(CONDITION_FIELDS);
const limitLevels: FieldLevels = levelsOfFields(ROLE_LIMITS);
const keyOpLevels: ReadonlyMap<unknown, FieldLevels> = new Map(
  Object.entries(KEY_OPS).map(([op, spec]) => [op, levelsOfOp(spec)]),
);
const writeLevels: ReadonlyMap<unknown, FieldLevels> = new Map(
  Object.entries<Op>(OPS).flatMap(([op, spec]) =>
    spec.kind === 'change'
      ? [
          [
            op,
            levelsOfOp(spec)
              .set('at', 1)
              .set(loginField(op), logins)
              .set('epoch', auditLog)
              .set('who', auditLog),
          ],
        ]
      : [],
  ),
);
const commandLevels: ReadonlyMap<unknown, FieldLevels> = new Map([
  ...writeLevels,
  ...Object.entries(INTERNAL_COMMAND_LEVELS).map(
    ([op, levels]) => [op, new Map<unknown, number>(Object.entries(levels))] as const,
  ),
]);

function levelsOfOp(spec: Pick<Extract<Op, { kind: 'change' }>, 'level' | 'required' | 'optional'>) {
  return levelsOfFields({ ...spec.required, ...spec.optional }).set('op', spec.level);
}

function levelsOfFields(fields: LoggedFields): Map<unknown, number> {
  return new Map(Object.entries(fields).map(([name, { level }]) => [name, level]));
}

/** Whether an entry of the log is for the state machine: the others are for Raft itself. */
export function isCommand(command: unknown): command is Command {
  if (typeof command !== 'object' || command === null || !('op' in command)) return false;
  const { op } = command;
  return writeLevels.has(op) || op === 'time' || op === 'refused' || op === 'upgrade';
}

/** The highest level that this version of the program knows. */
export const MAX_FEATURE_LEVEL = Math.max(
  ...Object.values(FEATURE_LEVEL),
  ...[conditionLevels, ...keyOpLevels.values(), ...commandLevels.values()].flatMap(fieldLevels => [
    ...fieldLevels.values(),
  ]),
);

/** The level of each command and field, as `set key`. A test compares them with what the last release knows. */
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
 * An operator holds the level of the cluster, so that every member can go back to the version before. All members
 * remember this. It ends when the level rises.
 */
export interface LevelHold {
  /** The level that the cluster keeps. */
  readonly level: number;
  /** When the hold began, in milliseconds since 1970. */
  readonly since: number;
}

/** The hold in a file or a message; undefined if there is none. */
export function parseLevelHold(content: unknown): LevelHold | undefined {
  const { level, since } = (content ?? {}) as Readonly<Record<string, unknown>>;
  return isNonNegativeInteger(level) && isNonNegativeInteger(since) ? { level, since } : undefined;
}

/**
 * What a cluster of this level refuses to people, and this version knows: operations, and fields such as `add ttl`. The
 * fields of sessions are left out, since client libraries send them by themselves, and only at the right level.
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
    return `the cluster's step to level ${level}, which raftline ${version} knows, and this version does not`;
  const name = JSON.stringify(truncateText(String(op)));
  if (!commandLevels.has(op)) return `the command ${name}, which this version of raftline does not know`;
  return `a command ${name} with a field that this version of raftline does not know`;
}

/** A file was written by a later version of the program. This version cannot read it, and must not change it. */
export class FutureFormatError extends Error {}

/**
 * The cluster has decided something that this version of the program does not know. A node must not go on without it:
 * its state would be another than that of the other nodes.
 */
export class OutdatedVersionError extends Error {
  constructor(id: string, reason: string) {
    super(
      `${id} stops, and keeps its data: ${reason}. Start it with the version that the other nodes run, or a later one`,
    );
    this.name = 'Outdated';
  }
}

/** The lowest level for a command in the log; infinite if this version does not know the whole command. */
export function requiredFeatureLevel(command: unknown): number {
  if (command === null) return 1; // the no-op with which a leader begins
  const level = lookUpLevel(commandLevels, command);
  const { op, level: targetLevel } = command as Partial<UpgradeCommand>;
  return op === 'upgrade' ? Math.max(level, Number(targetLevel)) : level;
}

function lookUpLevel(levelsByOp: ReadonlyMap<unknown, FieldLevels>, content: unknown): number {
  if (typeof content !== 'object' || content === null || !('op' in content)) return UNKNOWN_LEVEL;
  const fieldLevels = levelsByOp.get(content.op);
  return fieldLevels === undefined ? UNKNOWN_LEVEL : levelOfFields(fieldLevels, content);
}

/** The functions that find the level of the content, or of each item of a list, for fields with fields of their own. */
const NESTED_FIELD_LEVELS: ReadonlyMap<string, (item: unknown) => number> = new Map([
  ['if', levelOfCondition],
  ['limits', levelOfLimits],
  ['then', levelOfKeyOp],
  ['else', levelOfKeyOp],
  ['lease', levelOfLease],
]);

function levelOfFields(fieldLevels: FieldLevels, content: object): number {
  let level = 1;
  for (const name in content) {
    level = Math.max(level, fieldLevels.get(name) ?? UNKNOWN_LEVEL);
    const levelOfItem = NESTED_FIELD_LEVELS.get(name);
    if (levelOfItem === undefined) continue;
    const items = (content as Readonly<Record<string, unknown>>)[name];
    for (const item of Array.isArray(items) ? items : [items]) level = Math.max(level, levelOfItem(item));
  }
  return level;
}

function levelOfKeyOp(content: unknown): number {
  return lookUpLevel(keyOpLevels, content);
}

/** Earlier versions know the field, but no lease whose number is text. */
function levelOfLease(content: unknown): number {
  return typeof content === 'string' ? FEATURE_LEVEL.stringLeaseIds : 1;
}

function levelOfLimits(content: unknown): number {
  return typeof content === 'object' && content !== null
    ? levelOfFields(limitLevels, content)
    : UNKNOWN_LEVEL;
}

function levelOfCondition(content: unknown): number {
  return typeof content === 'object' && content !== null
    ? levelOfFields(conditionLevels, content)
    : UNKNOWN_LEVEL;
}
