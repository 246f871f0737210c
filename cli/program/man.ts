import { getOwn } from '../../src/collections/get-own.ts';
import { VERSION } from '../../src/wire/version.ts';
import { flagPlaceholder } from './arguments.ts';
import { CLIENT_FLAGS, type Command, type Flag, usageForms } from './command-spec.ts';
import { EXIT_STATUS_HELP } from './exit-status.ts';
import { summaryOf } from './help.ts';

const ENV_VARIABLES: readonly (readonly [names: string, about: string])[] = [
  ['RAFTLINE_ADDRESS', 'Comma-separated node addresses.'],
  ['RAFTLINE_USER, RAFTLINE_PASSWORD, RAFTLINE_PASSWORD_FILE', 'Login credentials.'],
  [
    'RAFTLINE_TLS_CA, RAFTLINE_TLS_CERT, RAFTLINE_TLS_KEY',
    'CA certificate, client certificate and private key.',
  ],
  ['RAFTLINE_IDENTITY', 'The age identity file, unless --identity is given.'],
  ['RAFTLINE_DATA, RAFTLINE_NODES, ...', 'Options of serve.'],
];

/** Escapes text for troff, so that hyphens stay ASCII and no line is parsed as a troff request. */
function escapeTroff(text: string): string {
  return text
    .replaceAll('\\', '\\e')
    .replaceAll('-', '\\-')
    .replace(/^([.'])/gm, '\\&$1');
}

function formatParagraphs(text: string): string[] {
  return text.split('\n\n').flatMap(paragraph => {
    const lines = paragraph.split('\n');
    const examples = lines.filter(line => line.startsWith(' '));
    const prose = lines.filter(line => !line.startsWith(' ')).join(' ');
    return [
      ...(prose === '' ? [] : ['.PP', escapeTroff(prose)]),
      ...(examples.length === 0 ? [] : ['.PP', '.nf', ...examples.map(escapeTroff), '.fi']),
    ];
  });
}

function formatFlags(flags: readonly (readonly [name: string, Flag])[]): string[] {
  return flags.flatMap(([name, flag]) => [
    '.TP',
    `.B ${escapeTroff(`--${name} ${flagPlaceholder(flag)}`.trimEnd())}`,
    escapeTroff(flag.about),
  ]);
}

function commandSection(command: Command): string[] {
  const { name, details = '', examples, flags } = command;
  return [
    `.SS ${escapeTroff(name)}`,
    ...usageForms(command).flatMap(form => [`.B ${escapeTroff(form)}`, '.br']),
    '.PP',
    escapeTroff(summaryOf(command)),
    ...formatParagraphs(details),
    ...formatParagraphs(examples.join('\n').replace(/^/gm, '  ')),
    // Shared options are described only once.
    ...formatFlags(Object.entries(flags).filter(([flag, spec]) => getOwn<Flag>(CLIENT_FLAGS, flag) !== spec)),
  ];
}

/** The man page, generated from the same strings as `--help`. */
export function manPage(commands: readonly Command[]): string {
  const commandsByName = commands.toSorted((a, b) => a.name.localeCompare(b.name));
  return [
    `.TH RAFTLINE 1 "" "raftline ${VERSION}"`,
    '.SH NAME',
    'raftline \\- a replicated configuration store',
    '.SH SYNOPSIS',
    '.B raftline',
    '.I COMMAND',
    '\\&...',
    '.SH DESCRIPTION',
    'Replicates keys and values across several nodes, and serves them as newline-delimited JSON over TCP.',
    'Without a command, it opens an interactive prompt.',
    '.SH COMMON CLIENT OPTIONS',
    ...formatFlags(Object.entries(CLIENT_FLAGS)),
    '.SH COMMANDS',
    ...commandsByName.flatMap(commandSection),
    '.SH ENVIRONMENT',
    ...ENV_VARIABLES.flatMap(([names, about]) => ['.TP', `.B ${names}`, about]),
    '.SH EXIT STATUS',
    ...EXIT_STATUS_HELP.flatMap(([status, about]) => ['.TP', `.B ${status}`, about]),
    '.SH SEE ALSO',
    escapeTroff('docs/reference/cli.md in the raftline package has the detailed rules of each command.'),
  ].join('\n');
}
