/** The references of the command line and of the server flags, from the definitions of `--help` and cli-rules.md. */
import { flagPlaceholder } from '../../cli/program/arguments.ts';
import { CLIENT_FLAGS, type Command, type Flags, usageForms } from '../../cli/program/command-spec.ts';
import { EXIT_STATUS_HELP } from '../../cli/program/exit-status.ts';
import { groupCommands, summaryOf } from '../../cli/program/help.ts';
import { code, codeBlock, escapeText, helpBlocks, helpText, table } from './markdown.ts';

/** Markdown by command name. In the reference, it takes the place of the command's `details`. */
type Rules = ReadonlyMap<string, string>;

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
const synopsis = (command: Command) => codeBlock(usageForms(command).join('\n'));

const optionTable = (options: readonly Option[]) =>
  table(
    ['option', 'description'],
    options.map(({ syntax, about }) => [code(syntax), helpText(about)]),
  );

/** Most commands have only a few options of their own, which need no table. */
const optionList = (options: readonly Option[]) =>
  options.map(({ syntax, about }) => `- ${code(syntax)}: ${helpText(about)}`).join('\n');

/** The options that several commands describe alike. Sections refer to them by name, so each name is listed once. */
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
  const blocks = own.length > 0 ? [optionList(own)] : [];
  if (shared.length > 0) blocks.push(`[Shared options](#shared-options): ${formatNames(shared)}.`);
  if (lacking.length > 0) blocks.push(`It does not take ${formatNames(lacking)}.`);
  return blocks;
}

/** What both pages say about a command before its options. */
function descriptionBlocks(command: Command, rules: Rules): string[] {
  const section = rules.get(command.name);
  const examples = codeBlock(command.examples.join('\n'));
  return [
    ...(examples === synopsis(command) ? [] : [examples]),
    ...(section === undefined ? helpBlocks(command.details ?? '') : [section]),
  ];
}

function commandSection(command: Command, rules: Rules, sharedOptions: readonly Option[]): string[] {
  const heading = `### ${command.name}`;
  const summary = helpText(summaryOf(command));
  if (command.name === 'serve') return [heading, `${summary} See [Server flags](server-flags.md).`];
  return [
    heading,
    synopsis(command),
    summary,
    ...descriptionBlocks(command, rules),
    ...optionBlocks(command, sharedOptions),
  ];
}

export function cliPage(commands: readonly Command[], rules: Rules): string[] {
  const unknown = [...rules.keys()].find(heading => !commands.some(({ name }) => name === heading));
  if (unknown !== undefined)
    throw new Error(`cli-rules.md has a section "${unknown}", which is not a command`);
  const sorted = commands.toSorted((a, b) => (a.name < b.name ? -1 : 1));
  const sharedOptions = findSharedOptions(sorted);
  return [
    '# Command-line reference',
    '`raftline COMMAND --help` prints a summary of one command, with all its options. [Conventions](cli-conventions.md) has the rules that commands share.',
    table(
      ['topic', 'commands'],
      groupCommands(commands).map(([title, members]) => [
        title,
        members.map(({ name }) => `[${code(name)}](#${name})`).join(', '),
      ]),
    ),
    '## Common options',
    `All commands take these options, except ${formatNames(sorted.filter(command => !isClient(command)))}.`,
    optionTable(COMMON_OPTIONS),
    '## Shared options',
    "A command takes one of these options only if the command's section names it.",
    optionTable(sharedOptions),
    '## Exit status',
    table(
      ['status', 'meaning'],
      EXIT_STATUS_HELP.map(row => row.map(escapeText)),
    ),
    '## Commands',
    ...sorted.flatMap(command => commandSection(command, rules, sharedOptions)),
  ];
}

export function serverFlagsPage(serve: Command, rules: Rules): string[] {
  return [
    '# Server flags',
    'The flags of `raftline serve`. [Configuration](../guides/configuration.md) describes the configuration file.',
    synopsis(serve),
    ...descriptionBlocks(serve, rules),
    '## Flags',
    optionTable(optionsOf(serve.flags)),
  ];
}
