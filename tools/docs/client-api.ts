/** The client API reference, from the published type declarations and their doc comments. */
import { join } from 'node:path';
import { type Declaration, membersOf, readDeclarations, referencedTypes } from './declarations.ts';
import { codeBlock } from './markdown.ts';

/** One section for a name and its overloads. Doc comments are Markdown already. */
function section(title: string, overloads: readonly Declaration[]): string[] {
  const signatures = overloads.map(({ text }) => text).join('\n');
  return [`### ${title}`, codeBlock(signatures, 'ts'), ...overloads.map(({ doc }) => doc).filter(Boolean)];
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
  const types = referencedTypes([connect, client, startStore]);
  return [
    '# Client API reference',
    'For an introduction, see the [client library guide](../guides/client-library.md).',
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
    ...types.toSorted((a, b) => (a.name < b.name ? -1 : 1)).flatMap(type => section(type.name, [type])),
  ];
}
