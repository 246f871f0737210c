import { VERSION } from '../../src/wire/version.ts';
import { flagPlaceholder } from './arguments.ts';
import { ALIASES, type Command } from './command-spec.ts';
import { formatColumns, hangingIndent, wrapParagraphs } from './layout.ts';
import { colourise } from './output.ts';

/** Verbs by what people want to do, in the order of help. */
const COMMAND_GROUPS: readonly (readonly [title: string, names: readonly string[]])[] = [
  ['Keys', ['get', 'set', 'add', 'remove', 'move', 'list', 'txn', 'edit', 'history', 'changes']],
  ['When something changes', ['watch', 'render', 'env']],
  ['Files and other stores', ['import', 'export', 'backup', 'restore', 'mirror']],
  ['Who leads, who holds, who is there', ['lock', 'elect', 'register', 'services', 'lease']],
  ['Who may do what', ['user', 'users', 'role', 'roles', 'access', 'whoami', 'reset-user', 'certs']],
  [
    'The cluster',
    ['status', 'members', 'clients', 'init', 'add-learner', 'change-membership', 'remove-node', 'hold-level'],
  ],
  ['Its nodes', ['serve', 'transfer-leader', 'snapshot', 'ping', 'hello', 'log', 'discover', 'recover']],
  ['To try things', ['repl', 'lab', 'completion']],
];

/** Verbs under their titles; those that no group has come last, so that none is left out. */
function formatCommandGroups(commands: readonly Command[]): string {
  const ungrouped = new Map(commands.map(command => [command.name, command]));
  const groups = COMMAND_GROUPS.map(([title, names]): [string, Command[]] => [
    title,
    names.flatMap(name => {
      const command = ungrouped.get(name);
      ungrouped.delete(name);
      return command ?? [];
    }),
  ]);
  const width = Math.max(...commands.map(({ name }) => name.length));
  return [...groups, ['More', [...ungrouped.values()]] as const]
    .filter(([, members]) => members.length > 0)
    .map(([title, members]) => {
      const rows = members.map(({ name, about }): [string, string] => [name.padEnd(width), about]);
      return `${colourise('heading', title)}\n${formatColumns(rows)}`;
    })
    .join('\n\n');
}

/** The same as in docs/guides/command-line.md, in fewer words. Also used by the manual page. */
export const EXIT_STATUS_HELP: readonly (readonly [status: string, about: string])[] = [
  ['0', 'the command has succeeded'],
  ['1', 'the key does not exist, a condition does not hold, or status finds a fault'],
  ['2', 'the command line, the request or a file is wrong'],
  ['3', 'no answer, a lock was lost, or the output cannot be written'],
  ['4', 'access is denied'],
  ['75', 'another holds the lock'],
  ['other', 'the exit status of the COMMAND that the verb has run'],
];

/** The page of the whole program. */
export function programHelp(commands: readonly Command[]): string {
  return `raftline ${VERSION}, a replicated configuration store

usage: raftline VERB …        (raftline VERB --help describes each)

${formatCommandGroups(commands)}

${wrapParagraphs(`Verbs that ask a node take --address A[,B…] (or RAFTLINE_ADDRESS; 127.0.0.1:7001 by default) and --timeout MS.
With a terminal and no verb, raftline opens the prompt. raftline --version prints the version.`)}

${colourise('heading', 'Exit status')}
${formatColumns(EXIT_STATUS_HELP)}`;
}

/** What the prompt says to `help`. */
export function promptHelp(commands: readonly Command[]): string {
  const rows = commands.map(({ usage, about }): [string, string] => [usage, about]);
  const promptRows: [string, string][] = [
    ['{"op":"get","key":"/k"}', 'a line of the protocol, sent as it is; the reply as it comes'],
    ['help [VERB]', 'this, or more of one'],
    ['quit', 'leave (also Ctrl-D)'],
  ];
  return `${formatColumns([...rows, ...promptRows])}\n\nQuote what has spaces: set /greeting "good morning". Tab completes verbs and keys.`;
}

/** The page of one verb. */
export function commandHelp(command: Command): string {
  const flags = Object.entries(command.flags).map(([name, flag]): [string, string] => [
    `--${name} ${flagPlaceholder(flag)}`.trimEnd(),
    flag.about,
  ]);
  const parts = [hangingIndent('usage: raftline ', command.usage), toSentence(command.about)];
  const aliases = [...ALIASES].filter(([, name]) => name === command.name).map(([alias]) => alias);
  if (aliases.length > 0) parts.push(`Also called ${aliases.join(', ')}.`);
  if (command.details !== undefined) parts.push(wrapParagraphs(command.details));
  if (flags.length > 0) parts.push(`flags:\n${formatColumns(flags)}`);
  return parts.join('\n\n');
}

function toSentence(text: string): string {
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;
}
