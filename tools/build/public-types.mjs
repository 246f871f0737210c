// Reduces the declaration files of `tsc` to what the exports of one of them refer to.
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** `tsc` starts a top-level statement in the first column, and indents its other lines unless they close a bracket. */
const STATEMENT = /^(?:\/\*(?:(?!\*\/)[\s\S])*\*\/\n)?[a-z].*\n(?:[ }\])>].*\n)*/gm;
const COMMENT = /^ *\/\*[\s\S]*?\*\/\n/gm;
const NAME_LIST = /^((?:import|export)(?: type)?) \{ (.*) \}(.*)$/gm;
const LISTED_NAME = /^(?:import|export)(?: type)? \{ (?:type )?([\w$]+)(?: as ([\w$]+))? \}/;
const DECLARED_NAME = /^(?:export |declare |abstract )*(?:class|const|function|interface|type) ([\w$]+)/;
const RELATIVE_IMPORT = /(?:from |import\()['"](\.[^'"]*)\.[jt]s['"](?:\)\.([\w$]+))?/g;

/** @typedef {{ text: string, code: string, name: string | undefined, isUsed: boolean }} Statement */

/**
 * Returns the text of each file that is needed, by its path from `root`.
 * @param {string} root
 * @param {string} entry
 */
export function publicTypesOf(root, entry) {
  /** @type {Map<string, Statement[]>} */
  const files = new Map();
  /** @param {string} file @param {string} [name] Default: all names. A statement without one is always kept. */
  const use = (file, name) => {
    const statements = files.get(file) ?? statementsOf(readFileSync(join(root, file), 'utf8'));
    files.set(file, statements);
    for (const statement of statements) {
      if (statement.isUsed || (name && statement.name && statement.name !== name)) continue;
      statement.isUsed = true;
      const { code } = statement;
      for (const [, path, member = LISTED_NAME.exec(code)?.[1]] of code.matchAll(RELATIVE_IMPORT))
        use(join(dirname(file), `${path}.d.ts`), member);
      for (const word of new Set(code.replace(RELATIVE_IMPORT, '').match(/[\w$]+/g))) use(file, word);
    }
  };
  use(entry);
  return new Map(
    [...files].map(([file, all]) => [file, all.map(({ text, isUsed }) => (isUsed ? text : '')).join('')]),
  );
}

/**
 * An import or export of several names becomes one statement for each.
 * @param {string} declarations
 * @returns {Statement[]}
 */
function statementsOf(declarations) {
  const separated = declarations.replace(NAME_LIST, (_, keyword, /** @type {string} */ names, source) =>
    names
      .replace(/,$/, '')
      .split(', ')
      .map(name => `${keyword} { ${name} }${source}`)
      .join('\n'),
  );
  return Array.from(separated.matchAll(STATEMENT), ([text]) => {
    const code = text.replace(COMMENT, '');
    const [, name, alias] = LISTED_NAME.exec(code) ?? DECLARED_NAME.exec(code) ?? [];
    return { text, code, name: alias ?? name, isUsed: false };
  });
}
