/**
 * Reads the `.d.ts` files that the compiler emits. Their layout is regular, so no parser is needed: each import and
 * member signature is one line, and nesting shows as indentation.
 */
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

export interface Declaration {
  readonly name: string;
  readonly file: string;
  /** The doc comment, without its markers. */
  readonly doc: string;
  /** The source text, without `export`, `declare` and the members that applications cannot use. */
  readonly text: string;
}

const DOC_COMMENT = String.raw`(?:/\*\*((?:(?!\*/)[\s\S])*)\*/\n)?`;
/** A first line in column 0, followed by its indented lines and closing brackets. */
const DECLARATION = new RegExp(
  String.raw`^${DOC_COMMENT}(?:export )?(?:declare )?((?:class|interface|type|function) (\w+).*(?:\n[ }\])].*)*)`,
  'gm',
);
const MEMBER = new RegExp(
  String.raw`^${DOC_COMMENT}((?:readonly |get )?(\[[\w.]+\]|\w+).*(?:\n[ }\])].*)*)`,
  'gm',
);
/** Applications get their objects from `connect` and from the client's methods, not from constructors. */
const INTERNAL_MEMBER = new RegExp(
  String.raw`^ {4}${DOC_COMMENT} *(?:#private;|constructor\(|private |static ).*\n`,
  'gm',
);

function parse(source: string, pattern: RegExp, file: string): Declaration[] {
  return [...source.matchAll(pattern)].map(([, comment = '', text = '', name = '']) => ({
    name,
    file,
    doc: comment.replace(/^ *\* ?/gm, '').trim(),
    text: text.replace(INTERNAL_MEMBER, '').replace(/ implements \w+/, ''),
  }));
}

/** The top-level classes, interfaces, type aliases and functions of a file. */
export function readDeclarations(file: string): Declaration[] {
  return parse(readFileSync(file, 'utf8'), DECLARATION, file);
}

/** The members of a class, one for each overload. */
export function membersOf({ text, file }: Declaration): Declaration[] {
  const body = text.split('\n').slice(1, -1).join('\n');
  return parse(body.replace(/^ {4}/gm, ''), MEMBER, file);
}

/** Finds the declaration that a name refers to in a file, following imports. Undefined for built-in types. */
function resolveName(name: string, file: string): Declaration | undefined {
  const local = readDeclarations(file).find(declaration => declaration.name === name);
  if (local !== undefined) return local;
  const imported = new RegExp(String.raw`^(?:import|export) .*\b${name}\b.* from '(\..*)\.ts';$`, 'm');
  const path = imported.exec(readFileSync(file, 'utf8'))?.[1];
  return path === undefined ? undefined : resolveName(name, join(dirname(file), `${path}.d.ts`));
}

/** The types that these declarations mention, directly or through other types, without the `omitted` ones. */
export function referencedTypes(roots: readonly Declaration[], omitted: readonly string[]): Declaration[] {
  const keyOf = ({ file, name }: Declaration) => `${file} ${name}`;
  const reached = new Map(roots.map(root => [keyOf(root), root]));
  // The loop also visits the entries that it adds.
  for (const { text, file } of reached.values()) {
    for (const name of new Set(text.replace(/\/\*\*[\s\S]*?\*\//g, '').match(/\b[A-Z]\w+/g))) {
      const found = omitted.includes(name) ? undefined : resolveName(name, file);
      if (found !== undefined && !reached.has(keyOf(found))) reached.set(keyOf(found), found);
    }
  }
  return [...reached.values()].filter(declaration => !roots.includes(declaration));
}
