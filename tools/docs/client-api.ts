/** The client API reference, from the published type declarations and their doc comments. */
import { join } from 'node:path';
import { type Declaration, membersOf, readDeclarations, referencedTypes } from './declarations.ts';
import { code, codeBlock, table } from './markdown.ts';

/** The types whose fields the protocol specifies, by its section. The page links there instead of repeating it. */
const PROTOCOL_TYPES: readonly { title: string; anchor: string; names: readonly string[] }[] = [
  {
    title: 'Keys',
    anchor: 'keys',
    names: ['GetReply', 'SetReply', 'RemoveReply', 'Previous', 'ReadMode'],
  },
  { title: 'Condition', anchor: 'conditions', names: ['Condition', 'Comparison'] },
  { title: 'Ranges', anchor: 'ranges', names: ['RangeFields', 'RangeReply'] },
  { title: 'Transactions', anchor: 'transactions', names: ['Txn', 'TxnOp', 'NestedTxn', 'TxnReply'] },
  { title: 'Events', anchor: 'watches', names: ['WatchEvent', 'SetEvent', 'RemoveEvent', 'Attribution'] },
  { title: 'History', anchor: 'history-and-audit-log', names: ['Change', 'HistoryEvent', 'AccessEvent'] },
  {
    title: 'Policies',
    anchor: 'policies',
    names: ['PolicyChange', 'PolicySettings', 'ListedPolicy', 'Violation'],
  },
  { title: 'Leases', anchor: 'leases', names: ['LeaseId', 'LeaseReply', 'LeaseStatus'] },
  {
    title: 'Node operations',
    anchor: 'node-and-cluster-operations',
    names: ['HelloReply', 'HelpReply', 'PingReply'],
  },
];

/** The guides that have an example of a method. The page links there, and omits the example of the doc comment. */
const GUIDES: ReadonlyMap<string, string> = new Map([
  ['transaction', 'keys-and-transactions.md#transactions'],
  ['watch', 'keys-and-transactions.md#watches'],
  ['settings', 'settings.md'],
  ['withLock', 'coordination.md#locks'],
  ['lead', 'coordination.md#leader-election'],
  ['once', 'coordination.md#run-once-jobs'],
  ['register', 'service-discovery.md#from-nodejs'],
]);

/** Editors show these sentences on each member. The page states them once, in its introduction. */
const REPEATED_SENTENCES = [
  'Returns a function that removes the listener.',
  'Supports `await using`.',
  'Never rejects.',
  'Outlines are left out.',
].map(sentence => new RegExp(String.raw`\s${sentence.split(' ').map(RegExp.escape).join('[\\s*]+')}`, 'g'));

/** Types whose definitions only guide the compiler, each with what it means to a reader. */
const HELPER_TYPES: ReadonlyMap<string, string> = new Map([
  ['ErrorCode', 'an [error code](../../PROTOCOL.md#error-codes)'],
  ['NoTls', '`false`'],
  ['NoticeCode', 'the code of a [notice](../guides/monitoring.md#notices)'],
  ['OpName', 'the name of an operation'],
  ['Stall', 'the kind of a [stall](../guides/monitoring.md#stalls)'],
  ['TxnReplyTo<Request>', 'a `TxnReply` with the types of the `results`, which `succeeded` narrows'],
  ['Unchecked', '`any`, for a field that the nodes validate'],
  [
    'Validator<Value>',
    'a [Standard Schema](https://standardschema.dev), such as a schema of zod, valibot or arktype',
  ],
  ['WithBasicFields<Op>', "`Op`. It only relaxes the compiler's checks"],
]);

/** A member's doc comment, with its indentation. */
const MEMBER_COMMENT = /^( +)\/\*\*([\s\S]*?)\*\/\n/gm;
/** An object type within another type, with one member and no comment. */
const SMALL_OBJECT = /(?<=[:|&<] ?)\{\n +(.*);\n *\}/g;
/** The indented code at the end of a doc comment. */
const EXAMPLE = /\n(?:\n {4}.*)+$/;

/** Shortens a declaration for reading. The introduction of the page states what this omits. */
export function abridge(declaration: string): string {
  return declaration
    .replace(/^( +)readonly /gm, '$1')
    .replace(SMALL_OBJECT, '{ $1 }')
    .replaceAll('<Id extends LeaseId = number>', '<Id = number>')
    .replace(/^( +\S+\?: .*) \| undefined;$/gm, '$1;')
    .replace(MEMBER_COMMENT, (_, indent: string, comment: string) =>
      comment
        .trim()
        .split(/\n *\* ?/)
        .map(line => `${indent}// ${line.replace(/^\* /, '')}`.trimEnd().concat('\n'))
        .join(''),
    );
}

function withoutRepeats(text: string): string {
  return REPEATED_SENTENCES.reduce((rest, sentence) => rest.replace(sentence, ''), text)
    .replace(/^ *\/\*\* \*\/\n/gm, '')
    .replace(/^ *\*\n(?= *\*\/)/gm, '');
}

/** One section for a name and its overloads. Doc comments are Markdown already. */
function section(title: string, overloads: readonly Declaration[]): string[] {
  const signatures = overloads.map(({ text }) => abridge(withoutRepeats(text))).join('\n');
  const docs = overloads.map(({ doc }) => withoutRepeats(doc)).filter(Boolean);
  return [`### ${title}`, codeBlock(signatures, 'ts'), ...docs];
}

function memberSection(name: string, overloads: readonly Declaration[]): string[] {
  const title = name.startsWith('[') ? `client${name}` : `client.${name}`;
  const guide = GUIDES.get(name);
  if (guide === undefined) return section(title, overloads);
  const withoutExamples = overloads.map(member => ({ ...member, doc: member.doc.replace(EXAMPLE, '') }));
  return [...section(title, withoutExamples), `[Example](../guides/${guide})`];
}

function protocolSections(types: readonly Declaration[]): string[] {
  return PROTOCOL_TYPES.flatMap(({ title, anchor, names }) => {
    const declarations = names.map(name => {
      const type = types.find(other => other.name === name);
      if (type === undefined) throw new Error(`the client API does not use the type ${name}`);
      return abridge(type.text.replace(MEMBER_COMMENT, ''));
    });
    return [
      `### ${title}`,
      `[Specification](protocol.md#${anchor})`,
      codeBlock(declarations.join('\n\n'), 'ts'),
    ];
  });
}

export function clientApiPage(declarationsDir: string): string[] {
  const find = (file: string, name: string): Declaration => {
    const found = readDeclarations(join(declarationsDir, file)).find(
      declaration => declaration.name === name,
    );
    if (found === undefined) throw new Error(`${file} does not declare ${name}`);
    return found;
  };
  const connect = find('client.d.ts', 'connect');
  const client = find('client.d.ts', 'Client');
  const startStore = find('testing.d.ts', 'startStore');
  const trace = find('connection/tracing.d.ts', 'RequestTrace');
  const members = membersOf(client);
  const memberNames = new Set(members.map(({ name }) => name));
  const helperNames = [...HELPER_TYPES.keys()].map(type => type.replace(/<.*/, ''));
  const types = [trace, ...referencedTypes([connect, client, startStore], helperNames)];
  const ownTypes = types.filter(({ name }) => !PROTOCOL_TYPES.some(({ names }) => names.includes(name)));
  return [
    '# Client API reference',
    'For an introduction, see the [client library guide](../guides/client-library.md). The declarations on this page are abridged: every property is `readonly`, an option may be set to `undefined`, and `Id` is a `LeaseId`.',
    [
      '- `on`, `onChange` and `$onChange` return a function that removes the listener.',
      '- `[Symbol.asyncDispose]` supports `await using`. On a lock, leadership, lease or registration, it never rejects.',
      '- `list`, `listAt`, `watch` and `cached` leave out [outlines](glossary.md), unless the prefix is empty.',
    ].join('\n'),
    codeBlock("import { connect } from 'raftline';\nimport { startStore } from 'raftline/testing';", 'ts'),
    '## Functions',
    ...[connect, startStore].flatMap(declaration => section(declaration.name, [declaration])),
    '## Client',
    client.doc,
    ...[...memberNames].flatMap(name =>
      memberSection(
        name,
        members.filter(member => member.name === name),
      ),
    ),
    '## Types',
    ...ownTypes.toSorted((a, b) => (a.name < b.name ? -1 : 1)).flatMap(type => section(type.name, [type])),
    '## Types of the protocol',
    'These fields have the same meaning as in the protocol. Your editor also shows their doc comments.',
    ...protocolSections(types),
    '## Helper types',
    table(
      ['type', 'stands for'],
      [...HELPER_TYPES].map(([type, meaning]) => [code(type), meaning]),
    ),
  ];
}
