/** The references of the command line and of the server flags, from the same definitions as `--help`. */
import { envVariableFor } from '../../cli/commands/nodes/settings.ts';
import { flagPlaceholder } from '../../cli/program/arguments.ts';
import { ALIASES, CLIENT_FLAGS, type Command, type Flag } from '../../cli/program/command-spec.ts';
import { EXIT_STATUS_HELP } from '../../cli/program/exit-status.ts';
import { getOwn } from '../../src/collections/get-own.ts';
import { code, codeBlock, escapeText, helpBlocks, table } from './markdown.ts';

type NamedFlag = readonly [name: string, flag: Flag];

const flagSyntax = ([name, flag]: NamedFlag) => code(`--${name} ${flagPlaceholder(flag)}`.trimEnd());
const isCommon = ([name, flag]: NamedFlag) => getOwn<Flag>(CLIENT_FLAGS, name) === flag;
const synopsis = ({ usage }: Command) => codeBlock(`raftline ${usage}`);

const flagTable = (flags: readonly NamedFlag[]) =>
  table(
    ['option', 'description'],
    flags.map(flag => [flagSyntax(flag), escapeText(flag[1].about)]),
  );

function commandSection(command: Command): string[] {
  const { name, about, details = '' } = command;
  const aliases = [...ALIASES].filter(([, target]) => target === name).map(([alias]) => code(alias));
  const summary = escapeText(`${about.charAt(0).toUpperCase()}${about.slice(1)}.`);
  const blocks = [`### ${name}`, synopsis(command), summary];
  if (aliases.length > 0) blocks.push(`Aliases: ${aliases.join(', ')}.`);
  if (name === 'serve') return [...blocks, 'See [Server flags](server-flags.md).'];

  blocks.push(...helpBlocks(details));
  const flags = Object.entries(command.flags);
  const specific = flags.filter(flag => !isCommon(flag));
  const common = flags.filter(isCommon).map(([flag]) => code(`--${flag}`));
  if (specific.length > 0) blocks.push(flagTable(specific));
  if (common.length > 0) blocks.push(`Common options: ${common.join(', ')}.`);
  return blocks;
}

export function cliPage(commands: readonly Command[]): string[] {
  const sorted = commands.toSorted((a, b) => (a.name < b.name ? -1 : 1));
  return [
    '# Command-line reference',
    '`raftline COMMAND --help` prints the same text. For common tasks, see the [command-line guide](../guides/command-line.md).',
    table(
      ['command', 'description'],
      sorted.map(({ name, about }) => [`[${code(name)}](#${name})`, escapeText(about)]),
    ),
    '## Common options',
    flagTable(Object.entries(CLIENT_FLAGS)),
    '## Exit status',
    table(
      ['status', 'meaning'],
      EXIT_STATUS_HELP.map(row => row.map(escapeText)),
    ),
    '## Commands',
    ...sorted.flatMap(commandSection),
  ];
}

export function serverFlagsPage(serve: Command): string[] {
  return [
    '# Server flags',
    'The flags of `raftline serve`. [Configuration](../guides/configuration.md) describes the configuration file.',
    synopsis(serve),
    ...helpBlocks(serve.details ?? ''),
    '## Flags',
    table(
      ['flag', 'environment variable', 'description'],
      Object.entries(serve.flags).map(([name, flag]) => [
        flagSyntax([name, flag]),
        code(envVariableFor(name)),
        escapeText(flag.about),
      ]),
    ),
  ];
}
