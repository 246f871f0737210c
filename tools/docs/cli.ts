/** The references of the command line and of the server flags, from the same definitions as `--help`. */
import { flagPlaceholder } from '../../cli/program/arguments.ts';
import { ALIASES, CLIENT_FLAGS, type Command, type Flags } from '../../cli/program/command-spec.ts';
import { EXIT_STATUS_HELP } from '../../cli/program/exit-status.ts';
import { groupCommands } from '../../cli/program/help.ts';
import { code, codeBlock, escapeText, helpBlocks, table } from './markdown.ts';

interface Option {
  readonly name: string;
  readonly syntax: string;
  readonly about: string;
}

const optionsOf = (flags: Flags): Option[] =>
  Object.entries(flags).map(([name, flag]) => ({
    name: `--${name}`,
    syntax: `--${name} ${flagPlaceholder(flag)}`.trimEnd(),
    about: flag.about,
  }));

const COMMON_OPTIONS = optionsOf(CLIENT_FLAGS);

const hasOption = (options: readonly Option[], { syntax, about }: Option) =>
  options.some(other => other.syntax === syntax && other.about === about);
const hasName = (options: readonly Option[], { name }: Option) => options.some(other => other.name === name);
const isClient = ({ flags }: Command) => optionsOf(flags).some(option => hasOption(COMMON_OPTIONS, option));
const formatNames = (items: readonly { readonly name: string }[]) =>
  items.map(({ name }) => code(name)).join(', ');
const synopsis = ({ usage }: Command) => codeBlock(`raftline ${usage}`);

const optionTable = (options: readonly Option[]) =>
  table(
    ['option', 'description'],
    options.map(({ syntax, about }) => [code(syntax), escapeText(about)]),
  );

/** The options that several commands describe alike. A name occurs once, so that a section can refer to it. */
function findSharedOptions(commands: readonly Command[]): Option[] {
  const optionLists = commands.map(({ flags }) => optionsOf(flags));
  const shared: Option[] = [];
  for (const option of optionLists.flat()) {
    const uses = optionLists.filter(options => hasOption(options, option)).length;
    if (uses > 1 && !hasName([...COMMON_OPTIONS, ...shared], option)) shared.push(option);
  }
  return shared.toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

function optionBlocks(command: Command, sharedOptions: readonly Option[]): string[] {
  const options = optionsOf(command.flags);
  const own = options.filter(option => !hasOption([...COMMON_OPTIONS, ...sharedOptions], option));
  const shared = sharedOptions.filter(option => hasOption(options, option));
  const lacking = COMMON_OPTIONS.filter(option => isClient(command) && !hasName(options, option));
  const blocks = own.length > 0 ? [optionTable(own)] : [];
  if (shared.length > 0) blocks.push(`[Shared options](#shared-options): ${formatNames(shared)}.`);
  if (lacking.length > 0) blocks.push(`It does not take ${formatNames(lacking)}.`);
  return blocks;
}

/** The help text. A link takes the place of the paragraphs that an earlier command has too. */
function detailBlocks({ details = '' }: Command, earlier: readonly Command[]): string[] {
  const blocks = helpBlocks(details).map(block => {
    const home = earlier.find(other => helpBlocks(other.details ?? '').includes(block));
    return home === undefined ? block : `The rules of [${code(home.name)}](#${home.name}) apply too.`;
  });
  return [...new Set(blocks)];
}

function commandSection(
  command: Command,
  earlier: readonly Command[],
  sharedOptions: readonly Option[],
): string[] {
  const { name, about } = command;
  const aliases = [...ALIASES].filter(([, target]) => target === name).map(([alias]) => code(alias));
  const summary = escapeText(`${about.charAt(0).toUpperCase()}${about.slice(1)}.`);
  const blocks = [`### ${name}`, synopsis(command), summary];
  if (aliases.length > 0) blocks.push(`Aliases: ${aliases.join(', ')}.`);
  if (name === 'serve') return [...blocks, 'See [Server flags](server-flags.md).'];
  return [...blocks, ...detailBlocks(command, earlier), ...optionBlocks(command, sharedOptions)];
}

export function cliPage(commands: readonly Command[]): string[] {
  const sorted = commands.toSorted((a, b) => (a.name < b.name ? -1 : 1));
  const sharedOptions = findSharedOptions(sorted);
  return [
    '# Command-line reference',
    '`raftline COMMAND --help` prints the text of one command, with all its options. [Conventions](cli-conventions.md) has the rules that commands share, and the [guide](../guides/command-line.md) has common tasks.',
    table(
      ['topic', 'commands'],
      groupCommands(commands).map(([title, members]) => [
        title,
        members.map(({ name }) => `[${code(name)}](#${name})`).join(', '),
      ]),
    ),
    '## Common options',
    `All commands take these, except ${formatNames(sorted.filter(command => !isClient(command)))}. The section of a command says where it differs.`,
    optionTable(COMMON_OPTIONS),
    '## Shared options',
    'A command takes those that its section names.',
    optionTable(sharedOptions),
    '## Exit status',
    table(
      ['status', 'meaning'],
      EXIT_STATUS_HELP.map(row => row.map(escapeText)),
    ),
    '## Commands',
    ...sorted.flatMap((command, index) => commandSection(command, sorted.slice(0, index), sharedOptions)),
  ];
}

export function serverFlagsPage(serve: Command): string[] {
  return [
    '# Server flags',
    'The flags of `raftline serve`. [Configuration](../guides/configuration.md) describes the configuration file.',
    synopsis(serve),
    ...helpBlocks(serve.details ?? ''),
    '## Flags',
    optionTable(optionsOf(serve.flags)),
  ];
}
