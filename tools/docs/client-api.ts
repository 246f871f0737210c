/** The client API reference, from the published type declarations and their doc comments. */
import { join } from 'node:path';
import { type Declaration, membersOf, readDeclarations, referencedTypes } from './declarations.ts';
import { code, codeBlock, table } from './markdown.ts';

/** The sections of PROTOCOL.md that specify the fields of these types. The page links there instead of repeating them. */
const PROTOCOL_SECTIONS: ReadonlyMap<string, string> = new Map([
  ['Attribution', 'watches'],
  ['Condition', 'keys'],
  ['LeaseStatus', 'leases'],
  ['ListedPolicy', 'policies'],
  ['PolicySettings', 'policies'],
  ['RangeFields', 'ranges'],
  ['RangeReply', 'ranges'],
  ['TxnReply', 'transactions'],
]);

/** Types whose definitions only guide the compiler, each with what it means to a reader. */
const HELPER_TYPES: ReadonlyMap<string, string> = new Map([
  ['ErrorCode', 'an [error code](../../PROTOCOL.md#error-codes)'],
  ['NoTls', '`false`'],
  ['NoticeCode', 'the code of a [notice](../guides/monitoring.md#notices)'],
  ['OpName', 'the name of an operation'],
  ['Stall', 'the kind of a [stall](../guides/monitoring.md#stalls)'],
  ['TxnReplyTo<Request>', 'a `TxnReply` with the types of the `results`, which `succeeded` narrows'],
  ['Unchecked', '`any`, for a field that the nodes validate'],
  ['Validator<Value>', 'a [Standard Schema](https://standardschema.dev), as of zod, valibot or arktype'],
  ['WithBasicFields<Op>', '`Op`, on which the fields of `get`, `set`, `remove` and `list` may also be read'],
]);

/** A member's doc comment, with its indentation. */
const MEMBER_COMMENT = /^( +)\/\*\*([\s\S]*?)\*\/\n/gm;
/** An object type within another type, with one member and no comment. */
const SMALL_OBJECT = /(?<=[:|&<] ?)\{\n +(.*);\n *\}/g;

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

/** One section for a name and its overloads. Doc comments are Markdown already. */
function section(title: string, overloads: readonly Declaration[]): string[] {
  const signatures = overloads.map(({ text }) => abridge(text)).join('\n');
  return [`### ${title}`, codeBlock(signatures, 'ts'), ...overloads.map(({ doc }) => doc).filter(Boolean)];
}

function typeSection(type: Declaration): string[] {
  const anchor = PROTOCOL_SECTIONS.get(type.name);
  if (anchor === undefined) return section(type.name, [type]);
  return [
    ...section(type.name, [{ ...type, text: type.text.replace(MEMBER_COMMENT, '') }]),
    `[The protocol](../../PROTOCOL.md#${anchor}) specifies the fields.`,
  ];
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
  const members = membersOf(client);
  const memberNames = new Set(members.map(({ name }) => name));
  const helperNames = [...HELPER_TYPES.keys()].map(type => type.replace(/<.*/, ''));
  const types = referencedTypes([connect, client, startStore], helperNames);
  return [
    '# Client API reference',
    'For an introduction, see the [client library guide](../guides/client-library.md). The declarations on this page are abridged: every property is `readonly`, an option may be set to `undefined`, and `Id` is a `LeaseId`.',
    codeBlock("import { connect } from 'raftline';\nimport { startStore } from 'raftline/testing';", 'ts'),
    '## Functions',
    ...[connect, startStore].flatMap(declaration => section(declaration.name, [declaration])),
    '## Client',
    client.doc,
    ...[...memberNames].flatMap(name =>
      section(
        name.startsWith('[') ? `client${name}` : `client.${name}`,
        members.filter(member => member.name === name),
      ),
    ),
    '## Types',
    ...types.toSorted((a, b) => (a.name < b.name ? -1 : 1)).flatMap(typeSection),
    '## Helper types',
    table(
      ['type', 'stands for'],
      [...HELPER_TYPES].map(([type, meaning]) => [code(type), meaning]),
    ),
  ];
}
