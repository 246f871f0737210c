/* A schema file is JSON, unless its extension says YAML. */
import { jsonTextOf } from '../../config/document/json-text.ts';
import { AmbiguousLiteral, type ConfigNode, type Literal } from '../../config/document/tree.ts';
import { describeAmbiguity } from '../../config/document/unquoted.ts';
import { describeJsonFault } from '../../src/text/json-fault.ts';
import { parseJson } from '../../src/wire/json.ts';
import { asSettingsError, parseWith } from './settings.ts';
import { Positions, rejectLine, SettingsError } from './tree.ts';
import { parse } from './yaml.ts';

/** The schema as JSON, with each member on its line in the file, for messages. Throws a `SettingsError`. */
export function schemaJsonOf(file: string, text: string): string {
  if (!/\.ya?ml$/i.test(file)) {
    if (parseJson(text) === undefined) throw new SettingsError(`invalid JSON${describeJsonFault(text)}`);
    return text;
  }
  const positions = new Positions();
  const [first, second] = parseWith(parse, text, { warn() {}, onMember: positions.add });
  if (first === undefined) throw new SettingsError('it has no schema; to allow everything, write {}');
  if (second !== undefined) rejectLine(second.line, 'starts a second document; a schema has only one');
  // This rejects aliases that would make the schema too large or too deep.
  asSettingsError(() => jsonTextOf(first.root, 'the schema', 0, unambiguousTextOf));
  return printOnLines(first.root, positions);
}

function unambiguousTextOf(literal: Literal): string {
  if (literal instanceof AmbiguousLiteral) rejectLine(literal.line, describeAmbiguity({ literal }, false));
  return literal.text;
}

/** What an alias repeats from an earlier line stays on the line of the alias. */
function printOnLines(root: ConfigNode, positions: Positions): string {
  let currentLine = 1;
  function print(node: ConfigNode): string {
    if (!(node instanceof Map || Array.isArray(node))) return jsonTextOf(node, 'the schema');
    const members = [...node.entries()].map(([name, member]) => {
      const lineBreaks = Math.max(0, (positions.get(node, name)?.line ?? 0) - currentLine);
      currentLine += lineBreaks;
      const label = typeof name === 'string' ? `${JSON.stringify(name)}:` : '';
      return '\n'.repeat(lineBreaks) + label + print(member);
    });
    return node instanceof Map ? `{${members.join(',')}}` : `[${members.join(',')}]`;
  }
  return print(root);
}
