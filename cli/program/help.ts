import { VERSION } from '../../src/wire/version.ts';
import { flagPlaceholder } from './arguments.ts';
import { aliasesOf, type Command, usageForms } from './command-spec.ts';
import { EXIT_STATUS_HELP } from './exit-status.ts';
import { formatColumns, wrapParagraphs } from './layout.ts';
import { colourise } from './output.ts';

/** The sections of `raftline --help`, everyday commands first. */
const COMMAND_GROUPS: readonly (readonly [title: string, names: readonly string[]])[] = [
  ['Basic commands', ['get', 'set', 'remove', 'list', 'watch', 'status', 'serve', 'lab', 'repl']],
  ['Keys and history', ['add', 'move', 'txn', 'edit', 'history', 'changes']],
  ['Safe changes', ['apply', 'policy', 'diff', 'promote', 'rollback', 'ui']],
  ['Application configuration', ['show', 'env', 'render']],
  ['Coordination', ['lock', 'elect', 'register', 'services', 'lease']],
  ['Backup and migration', ['backup', 'restore', 'import', 'export', 'mirror']],
  ['Security', ['user', 'users', 'role', 'roles', 'access', 'whoami', 'reset-user', 'certs', 'secrets']],
  [
    'Cluster management',
    [
      'members',
      'init',
      'add-learner',
      'change-membership',
      'remove-node',
      'transfer-leader',
      'hold-level',
      'snapshot',
    ],
  ],
  ['Troubleshooting', ['ping', 'hello', 'clients', 'log', 'discover', 'recover']],
  ['Learning Raft', ['judge']],
  ['Shell integration', ['completion']],
];

/** Commands without a group are listed last, so that none is omitted. */
export function groupCommands(
  commands: readonly Command[],
): (readonly [title: string, members: Command[]])[] {
  const groups = COMMAND_GROUPS.map(
    ([title, names]) =>
      [title, names.flatMap(name => commands.filter(other => other.name === name))] as const,
  );
  const ungrouped = commands.filter(({ name }) => !COMMAND_GROUPS.some(([, names]) => names.includes(name)));
  return [...groups, ['Other commands', ungrouped] as const].filter(([, members]) => members.length > 0);
}

function formatCommandGroups(commands: readonly Command[]): string {
  const width = Math.max(...commands.map(({ name }) => name.length));
  return groupCommands(commands)
    .map(([title, members]) => {
      const rows = members.map(({ name, about }): [string, string] => [name.padEnd(width), about]);
      return `${colourise('heading', title)}\n${formatColumns(rows)}`;
    })
    .join('\n\n');
}

export function programHelp(commands: readonly Command[]): string {
  return `raftline ${VERSION}, a replicated configuration store

usage: raftline COMMAND [ARGUMENTS] [OPTIONS]

${formatCommandGroups(commands)}

${wrapParagraphs(`Run raftline COMMAND --help for details. Client commands take --address A[,B…] (default: RAFTLINE_ADDRESS, or 127.0.0.1:7001) and --timeout MS.
Without a command, raftline opens an interactive prompt. raftline --version prints the version.
The manual starts at docs/README.md in the raftline package. After a global installation, the package is in the directory that npm root -g prints.`)}

${colourise('heading', 'Exit status')}
${formatColumns(EXIT_STATUS_HELP)}`;
}

export function promptHelp(commands: readonly Command[]): string {
  const rows = commands.map(({ usage, about }): [string, string] => [usage, about]);
  const promptRows: [string, string][] = [
    ['{"op":"get","key":"/k"}', 'sends a raw protocol request and prints the raw reply'],
    ['help [COMMAND]', 'shows this list, or the help for a command'],
    ['quit', 'exits (also Ctrl-D)'],
  ];
  return `${formatColumns([...rows, ...promptRows])}\n\nQuote arguments that contain spaces: set /greeting "good morning". Tab completes commands and keys.`;
}

/** Everything before the options must fit on one screen (see test/cli/program/help.test.ts). */
export function commandHelp(command: Command): string {
  const { details, examples } = command;
  const flags = Object.entries(command.flags).map(([name, flag]): [string, string] => [
    `--${name} ${flagPlaceholder(flag)}`.trimEnd(),
    flag.about,
  ]);
  return [
    `usage: ${usageForms(command).join('\n       ')}`,
    wrapParagraphs(summaryOf(command)),
    ...(details === undefined ? [] : [wrapParagraphs(details)]),
    `examples:\n${examples.join('\n').replace(/^/gm, '  ')}`,
    `reference: ${referenceOf(command)} in the raftline package`,
    ...(flags.length === 0 ? [] : [`options:\n${formatColumns(flags)}`]),
  ].join('\n\n');
}

/** The purpose of a command as a sentence, followed by its aliases. */
export function summaryOf(command: Command): string {
  const { about } = command;
  const aliases = aliasesOf(command);
  const sentence = `${about.charAt(0).toUpperCase()}${about.slice(1)}.`;
  return aliases.length === 0 ? sentence : `${sentence} Aliases: ${aliases.join(', ')}.`;
}

function referenceOf({ name }: Command): string {
  return name === 'serve' ? 'docs/reference/server-flags.md' : `docs/reference/cli.md#${name}`;
}
