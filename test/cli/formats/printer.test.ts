import { expect } from 'chai';
import { Document, Scalar, type ScalarTag, visit } from 'yaml';
import { type Escaper, printTree } from '../../../cli/formats/printer.ts';
import { type ConfigMap, type ConfigNode, Literal } from '../../../config/document/tree.ts';
import { escapeControls, escapeInvisible } from '../../../src/wire/text.ts';
import { Random } from '../../../tools/shared/random.ts';
import { slow } from '../../shared/long.ts';

const TREE_COUNT = 300;
// biome-ignore format: a table
const FRAGMENTS = [
  ...'-?:,[]{}#&*!|>\'"%@`~=.+_\\/ \n\t\r', ...'0178aeEbxoyNZT', '\n', ' ', ': ', ' #', '- ', '---', '...', '<<',
  'yes', 'No', 'ON', 'off', 'null', 'True', '.inf', '.NaN', '0x', '0o', '0b', '12:30', ':59', '2001-12-14', ' 1:2:3', '+01',
  'ü', '😀', '\0', '\x7f', '\x85', '\xa0', '\u200d', '\u2028', '\u3164', '\ud800', '\ufeff', '\uffff', 'k'.repeat(1_020),
];
const LITERAL_TAG: ScalarTag = {
  tag: '!literal',
  default: true,
  identify: value => value instanceof Literal,
  resolve: text => new Literal(text),
  stringify: ({ value }) => (value as Literal).spelling,
};

function randomText(random: Random): string {
  return random.chance(0.3) ? random.text([...'0179_.:-+eEbxo'], 6) : random.text(FRAGMENTS, 4);
}

function randomMap(random: Random, size: number, depth = 0): ConfigMap {
  const randomMember = () => (random.chance(0.05) ? new Literal('') : randomNode(random, depth + 1));
  return new Map(Array.from({ length: size }, () => [randomText(random), randomMember()]));
}

function randomNode(random: Random, depth: number): ConfigNode {
  if (random.chance(0.1)) return random.pick([null, new Literal('31', '0x1F')]);
  if (depth > 3 || random.chance(0.6)) return randomText(random);
  const size = random.between(0, 3);
  if (random.chance(0.5)) return randomMap(random, size, depth);
  return Array.from({ length: size }, () => randomNode(random, depth + 1));
}

/** The library chooses the layout and the quotes, except around fragile white space and what needs an escape. */
function printWithLibrary(tree: ConfigMap, escapeForOutput: Escaper): string {
  const escapeLine = (line: string) => escapeForOutput(line).replaceAll('\uffff', '\\uffff');
  const document = new Document(tree, {
    compat: 'yaml-1.1',
    customTags: tags => [LITERAL_TAG, ...tags],
    aliasDuplicateObjects: false,
  });
  visit(document, {
    Scalar(position, node) {
      if (typeof node.value !== 'string') return;
      const lines = node.value.split('\n');
      const needsEscapes =
        lines.some(line => escapeLine(line) !== line) || (position === 'key' && lines.length > 1);
      if (needsEscapes || /^\s| $|(?![ \n])[\s\p{Cf}]| \n|\n\n$|^(?:<<|=)$/u.test(node.value))
        node.type = Scalar.QUOTE_DOUBLE;
    },
  });
  const text = document.toString({ lineWidth: 0, doubleQuotedAsJSON: true }).replaceAll(': \n', ':\n');
  return text.split('\n').map(escapeLine).join('\n');
}

describe('printing YAML', () => {
  slow.it('gives the same text as the yaml library, for any names and values', () => {
    for (let seed = 1; seed <= TREE_COUNT; seed += 1) {
      const random = new Random(seed);
      const tree = randomMap(random, random.between(0, 20));
      const escapeLine = random.pick([escapeControls, escapeInvisible]);
      expect(printTree(tree, 'yaml', escapeLine), `seed ${seed}`).to.equal(
        printWithLibrary(tree, escapeLine),
      );
    }
  });
});
