import minimist from 'minimist';
import { closestMatch, escapeInvisible } from '../../src/wire/text.ts';
import { type Command, type Flag, type Invocation, UsageError } from './command-spec.ts';
import { formatLocalTime, MS_PER_UNIT, parseSeconds, parseTime, TIME_RULE } from './times.ts';

/**
 * Parses the arguments of a verb. Throws a UsageError that names the wrong argument.
 *
 * minimist would guess: it takes `-5` for a flag, the `true` in `set /on --json true` for the value of `--json`, and
 * `007` for 7. Values must stay unchanged. So words and flags are separated here, and minimist gets only flags in the
 * form `--name=value`.
 */
export function parseInvocation(command: Command, args: readonly string[]): Invocation {
  const separatorIndex = args.indexOf('--');
  const before = separatorIndex === -1 ? args : args.slice(0, separatorIndex);
  const after = separatorIndex === -1 ? [] : args.slice(separatorIndex + 1);
  const positionals: string[] = [];
  const flags: string[] = [];
  for (let index = 0; index < before.length; index += 1) {
    const arg = before[index] ?? '';
    if (!arg.startsWith('--')) {
      if (positionals.length === 0 && /^-./.test(arg)) throw shortFlagError(command, arg);
      positionals.push(arg);
      continue;
    }
    const { name, flag, value } = lookUpFlag(command, arg);
    if (flag.type === 'boolean') {
      if (value !== undefined && value !== 'true' && value !== 'false') {
        throw usageError(command, `--${name} is on or off and takes no value`);
      }
      flags.push(`--${name}=${value ?? 'true'}`);
    } else if (value !== undefined) {
      flags.push(arg);
    } else {
      const next = before[index + 1];
      if (next === undefined || next.startsWith('--'))
        throw usageError(command, `--${name} needs a value (${flagPlaceholder(flag)})`);
      flags.push(`--${name}=${next}`);
      index += 1;
    }
  }
  if (!command.takesCommand) positionals.push(...after);
  checkArity(command, positionals);
  return {
    args: positionals,
    flags: parseFlags(command, flags),
    childArgv: command.takesCommand ? after : [],
  };
}

/** PowerShell removes a plain `--` before the scripts that npm installs get it. */
const CHILD_COMMAND_HINT = `put the command after --${process.platform === 'win32' ? " (in PowerShell, after '--' with its quotes)" : ''}`;
/** Word processors and chats replace two hyphens by one of these, and quotes by curly ones. */
const UNICODE_DASH = /^[‒–—―−]-?(?=[a-z])/;
const CURLY_QUOTE = /[“”„‟‘’‚]/;

/** How to write a key or a value that looks like a flag. Some verbs take neither. */
function literalArgumentHint({ arity: [, maxArgs] }: Command): string {
  return maxArgs === 0 ? '' : '; if it is meant as it is, put -- before it';
}

function lookUpFlag(command: Command, arg: string): { name: string; flag: Flag; value: string | undefined } {
  const equalsIndex = arg.indexOf('=');
  const name = arg.slice(2, equalsIndex === -1 ? undefined : equalsIndex);
  const flag = Object.hasOwn(command.flags, name) ? command.flags[name] : undefined;
  if (flag !== undefined)
    return { name, flag, value: equalsIndex === -1 ? undefined : arg.slice(equalsIndex + 1) };
  const suggestion = closestMatch(name, Object.keys(command.flags));
  const advice = command.takesCommand ? `; ${CHILD_COMMAND_HINT}` : literalArgumentHint(command);
  const hint =
    suggestion === undefined
      ? `its flags are ${flagNames(command)}${advice}`
      : `did you mean --${suggestion}?`;
  throw usageError(command, `there is no flag ${escapeInvisible(`--${name}`)}: ${hint}`);
}

function flagNames(command: Command): string {
  return [...Object.keys(command.flags), 'help'].map(name => `--${name}`).join(', ');
}

function shortFlagError(command: Command, arg: string): UsageError {
  return usageError(
    command,
    `${escapeInvisible(arg)} is no flag: flags are spelt out (${flagNames(command)})${literalArgumentHint(command)}`,
  );
}

const PLACEHOLDERS = {
  boolean: '',
  string: 'TEXT',
  integer: 'N',
  duration: 'TIME',
  milliseconds: 'MS',
  seconds: 'SECONDS',
  time: 'TIME',
} as const;

/** How help shows the value of a flag. */
export function flagPlaceholder(flag: Flag): string {
  return flag.value ?? PLACEHOLDERS[flag.type];
}

function checkArity(command: Command, positionals: readonly string[]): void {
  const [minArgs, maxArgs] = command.arity;
  if (positionals.length < minArgs) throw usageError(command, `something is missing: it is ${command.usage}`);
  if (positionals.length > maxArgs) {
    const firstExtra = escapeInvisible(positionals[maxArgs] ?? '');
    const hint = UNICODE_DASH.test(firstExtra)
      ? `write ${firstExtra.replace(UNICODE_DASH, '--')} with two plain hyphens`
      : positionals.some(arg => CURLY_QUOTE.test(arg))
        ? 'write plain quotes (") around what has spaces'
        : command.takesCommand
          ? CHILD_COMMAND_HINT
          : 'quote what has spaces';
    throw usageError(command, `${JSON.stringify(firstExtra)} is too much: it is ${command.usage}; ${hint}`);
  }
}

function parseFlags(command: Command, flagArgs: string[]): Invocation['flags'] {
  const names = Object.keys(command.flags);
  const parsed: Record<string, unknown> = minimist(flagArgs, {
    boolean: names.filter(name => command.flags[name]?.type === 'boolean'),
    string: names.filter(name => command.flags[name]?.type !== 'boolean'),
  });
  const flags: Record<string, string | number | boolean | undefined> = {};
  for (const [name, flag] of Object.entries(command.flags)) {
    const value = parsed[name];
    if (Array.isArray(value))
      throw usageError(command, `--${name} is given ${value.length} times; give it once`);
    if (flag.type === 'integer' && typeof value === 'string')
      flags[name] = parseIntegerFlag(command, name, flag, value);
    else if ((flag.type === 'duration' || flag.type === 'milliseconds') && typeof value === 'string')
      flags[name] = parseDurationFlag(command, name, flag, value);
    else if (flag.type === 'seconds' && typeof value === 'string')
      flags[name] = parseSecondsFlag(command, name, flag, value);
    else if (flag.type === 'time' && typeof value === 'string')
      flags[name] = parseTimeFlag(command, name, value);
    else if (value === false && !(command.hasSettings && flagArgs.includes(`--${name}=false`))) continue;
    else if (value !== undefined) flags[name] = value as string | boolean;
  }
  return flags;
}

function parseIntegerFlag(command: Command, name: string, { min = 0 }: Flag, text: string): number {
  const number = /^[+-]?\d+$/.test(text) ? Number(text) : Number.NaN;
  if (Number.isSafeInteger(number) && number >= min) return number;
  throw usageError(
    command,
    `--${name} must be an integer from ${min}, not ${JSON.stringify(escapeInvisible(text))}`,
  );
}

function parseSecondsFlag(command: Command, name: string, { min = 0 }: Flag, text: string): number {
  const parsed = parseSeconds(text);
  if (parsed !== undefined && parsed >= min) return parsed;
  const rule = `a whole number of seconds from ${min}, or a time such as 90s, 5m or 12h`;
  throw usageError(command, `--${name} must be ${rule}, not ${JSON.stringify(escapeInvisible(text))}`);
}

/** A length of time such as `30m`, in milliseconds. */
function parseDurationFlag(command: Command, name: string, { type, min = 1 }: Flag, text: string): number {
  const isPlain = type === 'milliseconds';
  const [, amount, unit = isPlain ? 'ms' : 's'] = /^\+?(\d+)(ms|[smhd])?$/.exec(text) ?? [];
  const milliseconds = Number(amount) * (MS_PER_UNIT[unit] ?? 1);
  if (milliseconds >= min && Number.isSafeInteger(milliseconds)) return milliseconds;
  const rule = isPlain
    ? `milliseconds from ${min}, or a time such as 30s or 5m`
    : 'a time such as 90s, 30m, 12h or 7d';
  throw usageError(command, `--${name} must be ${rule}, not ${JSON.stringify(escapeInvisible(text))}`);
}

/** A point in time such as `yesterday`, in milliseconds since 1970. */
function parseTimeFlag(command: Command, name: string, text: string): number {
  const parsed = parseTime(text);
  if (parsed === undefined)
    throw usageError(command, `--${name} must be ${TIME_RULE}, not ${JSON.stringify(escapeInvisible(text))}`);
  if (parsed <= Date.now()) return parsed;
  throw usageError(
    command,
    `--${name} ${escapeInvisible(text)} is in the future: ${formatLocalTime(parsed)}`,
  );
}

function usageError(command: Command, message: string): UsageError {
  return new UsageError(`${command.name}: ${message} (raftline ${command.name} --help says more)`);
}

/** Verbs that the prompt does not have, since they work with files, or do not end. */
export const SHELL_ONLY_COMMANDS: readonly string[] = [
  'serve',
  'lab',
  'backup',
  'restore',
  'edit',
  'env',
  'render',
  'export',
  'import',
  'mirror',
  'discover',
  'recover',
  'reset-user',
  'certs',
  'log',
  'repl',
  'completion',
];

/** The error for an unknown verb. It says where the verb can be used, or which verb may have been meant. */
export function unknownCommandMessage(name: string, commandNames: readonly string[]): string {
  if (SHELL_ONLY_COMMANDS.includes(name))
    return `${name} is for a shell, not for this prompt: raftline ${name} --help`;
  const suggestion = closestMatch(name, commandNames);
  const hint =
    suggestion === undefined ? `the verbs are ${commandNames.join(', ')}` : `did you mean ${suggestion}?`;
  return `there is no verb ${JSON.stringify(escapeInvisible(name))}: ${hint}`;
}

/** The error for an unknown flag without a verb. */
export function unknownFlagMessage(flag: string): string {
  const globalFlags = ['--version', '--help', '--address', '--timeout'];
  const suggestion = closestMatch(flag, globalFlags);
  const hint =
    suggestion === undefined
      ? `without a verb there are ${globalFlags.join(', ')}`
      : `did you mean ${suggestion}?`;
  return `${escapeInvisible(flag)} is no flag of the program: ${hint}`;
}
