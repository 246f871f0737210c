/* The text of the merged document of some layers. */
import type { SecretFinder } from '../../client/config/view-secrets.ts';
import type { Finding } from '../../src/config/findings.ts';
import { readProperties } from '../../src/config/properties.ts';
import { allMembers, type Layer, type Member, READERS, type Reading, read } from '../../src/config/read.ts';
import type { Secret } from '../../src/config/secrets.ts';
import { type ConfigMap, Literal, unlessTooComplex } from '../../src/document/tree.ts';
import { escapeControls } from '../../src/wire/text.ts';
import { printProperties } from '../files/formats/properties-printer.ts';
import { keyPrefix } from '../keys/prefix.ts';

export const FORMATS = ['yaml', 'json', 'properties'] as const;
export type Format = (typeof FORMATS)[number];

type Printer = typeof import('../files/formats/printer.ts');

export interface PrintedLayers {
  readonly content: string;
  /** The ciphertexts in it. */
  readonly secrets: readonly Secret[];
  /** The keys whose texts are written as numbers without being known to be numbers, and would lose digits. */
  readonly guessedNumbers: readonly string[];
  readonly findings: readonly Finding[];
}

export class LayeredDocument {
  readonly prefixes: readonly string[];
  readonly #format: Format;
  readonly #printer: Printer;

  /** The YAML library is loaded on demand, since a template does not need it. */
  static async load(names: readonly string[], format: Format): Promise<LayeredDocument> {
    return new LayeredDocument(names.map(keyPrefix), format, await import('../files/formats/printer.ts'));
  }

  private constructor(prefixes: readonly string[], format: Format, printer: Printer) {
    this.prefixes = prefixes;
    this.#format = format;
    this.#printer = printer;
  }

  /** The schemas are not loaded yet. They rarely decide which key overrides another. */
  readonly findSecrets: SecretFinder = entriesOf => {
    const layers = this.prefixes.map(prefix => ({ prefix, entries: entriesOf(prefix) }));
    const reading = this.#read(layers);
    const secretsOfFile = () =>
      this.#format === 'properties' ? readProperties(reading).secrets : reading.secrets();
    return unlessTooComplex(secretsOfFile) ?? reading.secrets([...reading.values()]);
  };

  /** Throws a `DocumentError` if the format cannot represent the document. */
  print(layers: readonly Layer[]): PrintedLayers {
    if (this.#format === 'properties') {
      const { documents, secrets, findings } = readProperties(this.#read(layers));
      return { content: printProperties(documents), secrets, findings, guessedNumbers: [] };
    }
    // A reading takes far more memory than its tree, so it is dropped before printing.
    const { tree, ...notes } = this.#readTree(layers, this.#format);
    return { content: this.#printer.printTree(tree, this.#format, escapeControls), ...notes };
  }

  #readTree(
    layers: readonly Layer[],
    format: 'yaml' | 'json',
  ): Omit<PrintedLayers, 'content'> & { readonly tree: ConfigMap } {
    const reading = this.#read(layers);
    return {
      tree: this.#printer.fileTreeOf(reading.document(), format),
      secrets: reading.secrets(),
      findings: reading.findings(),
      guessedNumbers: allMembers(reading.document()).flatMap(member => guessedKeyOf(member) ?? []),
    };
  }

  #read(layers: readonly Layer[]): Reading {
    const options = this.#format === 'properties' ? READERS.properties : READERS.render;
    return read(layers, options, this.#printer.parseStoredJson);
  }
}

/** The key of a value such as `3.10` or `4512e34` that has no type. */
function guessedKeyOf({ value, source }: Member): string | undefined {
  if (!(value instanceof Literal) || source?.text?.trim() !== value.text) return undefined;
  const isGuess = !source.node.isTyped && source.node.shape.types === undefined;
  return isGuess && String(JSON.parse(value.text)) !== value.text ? source.key : undefined;
}
