/* The meaning of unquoted values in YAML and TOML (https://yaml.org/spec/1.2.2/#103-core-schema). */
import { isBareString } from './bare-strings.ts';
import { type ConfigNode, Literal, StrictLiteral, unquotedValue } from './tree.ts';

const BOOLEAN = /^(?:True|TRUE|False|FALSE)$/;
/** Includes the octal `0644`, `0b` and the underscores of YAML 1.1, which Helm, Spring and PyYAML read. */
const INTEGER = /^([-+]?)(0x[\da-fA-F][\da-fA-F_]*|0o[0-7][0-7_]*|0b[01][01_]*|\d[\d_]*)$/;
const DECIMAL = /^([-+]?)(?=\.?\d)(\d[\d_]*)?(?:\.(\d[\d_]*)?)?([eE][-+]?\d+)?$/;
/** Texts to which some parsers give a type that JSON lacks, or that YAML 1.2 no longer has. */
const OTHER_TYPES = [
  /^(?:[yYnN]|yes|Yes|YES|no|No|NO|on|On|ON|off|Off|OFF)$/,
  /^(?:[-+]?\.(?:inf|Inf|INF)|\.(?:nan|NaN|NAN))$/,
  /^[-+]?\d[\d_]*(?::[0-5]?\d)+(?:\.\d*)?$/,
  /^\d{4}-\d\d?-\d\d?(?:[Tt ]\d\d?:\d\d:\d\d(?:\.\d*)?(?: ?(?:Z|[-+]\d\d?(?::\d\d)?))?)?$/,
];
/**
 * The numbers of JSON, TOML and YAML 1.2 that YAML 1.1 takes for strings: its floats need a dot and a signed exponent.
 */
const FLOAT_OF_YAML_1_2 = /^[-+]?(?:[\d_]+[eE][-+]?\d+|[\d_]*\.[\d_]*[eE]\d+)$/;
/** A text that starts like a number, and that YAML's syntax allows without quotes. */
const NUMBER_LIKE = /^[-+.]*\d(?:[\w.,+-]|[: ](?=[\w+-]))*$/;
/** Converting a longer integer takes more than linear time, and no configuration has one. */
const MAX_SCALAR_CHARS = 256;

/** The node for an unquoted value. It keeps its spelling if quotes or JSON's spelling could change its meaning. */
export function plainScalar(text: string): string | Literal {
  const node = standardScalar(text);
  return node === text && mayBeNumber(text) ? new Literal(JSON.stringify(text), text) : node;
}

/** Whether a text such as `1,000` or `0X1F` is a string in the standard, but may have another type for Ruby or Go. */
export function isDialectValue(text: string): boolean {
  return mayBeNumber(text) && standardScalar(text) === text;
}

function mayBeNumber(text: string): boolean {
  return text.length <= MAX_SCALAR_CHARS && NUMBER_LIKE.test(text) && !isBareString(text);
}

function standardScalar(text: string): string | Literal {
  const node = unquotedValue(text);
  if (node instanceof Literal || text.length > MAX_SCALAR_CHARS) return node;
  if (BOOLEAN.test(text)) return new Literal(text.toLowerCase(), text);
  const number = integerOf(text) ?? decimalOf(text);
  if (number !== undefined) return new Literal(number, text);
  return OTHER_TYPES.some(pattern => pattern.test(text)) ? new Literal(JSON.stringify(text), text) : text;
}

/** Wraps a number such as `1e-05`, which YAML 1.1 reads as a string, so that a YAML export tags it as a float. */
export function withFloatTag<Node extends ConfigNode>(node: Node): Node | StrictLiteral {
  const needsTag = node instanceof Literal && FLOAT_OF_YAML_1_2.test(node.spelling);
  return needsTag ? new StrictLiteral(node.text, node.spelling) : node;
}

/** Whether a value is spelled like a TOML time without a date, which YAML 1.1 reads as a number in base 60. */
export function isTimeOfDay(node: ConfigNode): node is Literal {
  return node instanceof Literal && /^\d\d:/.test(node.spelling);
}

/** Whether a value is a boolean or an octal number only in YAML 1.1. */
export function isAmbiguous(node: ConfigNode): node is Literal {
  return node instanceof Literal && /^(?:yes|no|on|off|[-+]?0_*\d[\d_]*)$/i.test(node.spelling);
}

function integerOf(text: string): string | undefined {
  const [, sign, digits] = INTEGER.exec(text) ?? [];
  if (digits === undefined) return undefined;
  const magnitude = BigInt(digits.replaceAll('_', '').replace(/^0(?=[0-7]+$)/, '0o'));
  return String(sign === '-' ? -magnitude : magnitude);
}

function decimalOf(text: string): string | undefined {
  const [, sign, whole = '0', fraction = '0', exponent = ''] = DECIMAL.exec(text) ?? [];
  if (sign === undefined) return undefined;
  const digits = `${whole}.${fraction}`.replaceAll('_', '').replace(/^0+(?=\d)/, '');
  return `${sign === '-' ? '-' : ''}${digits}${exponent}`;
}
