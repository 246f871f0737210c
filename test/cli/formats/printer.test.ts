import { expect } from 'chai';
import { Document, Scalar, type ScalarTag, visit } from 'yaml';
import { type Escaper, printTree } from '../../../cli/formats/printer.ts';
import { isBareString } from '../../../config/document/bare-strings.ts';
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

/** The library chooses the layout and the quotes, except around fragile white space, escapes and other readers' types. */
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
      else if (lines.length === 1 && !isBareString(node.value))
        node.type = /^[^']*"[^']*$/.test(node.value) ? Scalar.QUOTE_SINGLE : Scalar.QUOTE_DOUBLE;
    },
  });
  const text = document.toString({ lineWidth: 0, doubleQuotedAsJSON: true }).replaceAll(': \n', ':\n');
  return text.split('\n').map(escapeLine).join('\n');
}

describe('printing YAML', () => {
  const print = (text: string) => printTree(new Map([[text, [text]]]), 'yaml', escapeControls);

  it('quotes a name or a string to which Ruby, Go or PyYAML gives another type', () => {
    // biome-ignore format: a table
    const typed = [
      '80,443', '-1,000.5', '1,', '0x1,f', '0b1,0', '0_7', '1:2_', ':8080', '::1', ':/path', 'yEs', 'nULL', 'oﬀ', '.iNf',
      '-2001-12-14T01:02:03', '2001-12-14 01:02:03 +0100', '2001-12-14T1:2:3,5Z', '2001-1-2', '0X1F', '0XE', '0B11', '0O17',
      '-0o17', '0b-1', '+_1', '0_x1', '1e1_0', '1234e56', '.5', '12:30', '1:2:3:4', '0x_', '=', '<<', '~', 'y', 'e5',
    ];
    for (const text of typed) expect(print(text)).to.equal(`"${text}":\n  - "${text}"\n`);
  });

  it('leaves units, versions, addresses, paths, ids and symbols bare', () => {
    // biome-ignore format: a table
    const safe = [
      '512m', '7d', '2T', '0B', '1.5G', '5xx', '1920x1080', '1.2.3', '1.x', '1.0-beta', '1.2.3-4', '10.0.0.1', '10.0.0.1:80',
      '10.0.0.0/8', '2001:db8::1', '2001:470::1', '8080:80', '8000-9000', '/etc', './a', '..', '.env', '~/a', '-e', '--1',
      '-Xmx1g', '3f2a1b7', '0b12345', '123456e', '1e2e345', '12345678-1234-4234-8234-123456789012',
      '0b110e11-1234-4234-8234-123456789012', '2024-01', '2024-01-15 10:30', '80, 443', '_1', 'über', ':word', ':"a-b"',
    ];
    for (const text of safe) expect(print(text)).to.equal(`${text}:\n  - ${text}\n`);
  });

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
