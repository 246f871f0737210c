/* The text of the merged document of some layers. */
import type { SecretFinder } from '../../client/config/view-secrets.ts';
import { findReplacedItems, propertiesOf, splitIntoDocuments } from '../../src/config/properties.ts';
import { READERS, read } from '../../src/config/read.ts';
import type { Member } from '../../src/config/read-member.ts';
import { allMembers, secretsOf } from '../../src/config/read-needed-secrets.ts';
import type { Property } from '../../src/config/reading/property-names.ts';
import type { Layer } from '../../src/config/reading/typed-layer.ts';
import type { ReadFinding } from '../../src/config/reading/warnings.ts';
import { type Secret, secretsInValue } from '../../src/config/secrets.ts';
import { type ConfigMap, Literal, unlessTooComplex } from '../../src/document/tree.ts';
import { escapeControls } from '../../src/wire/text.ts';
import { printProperties } from '../files/formats/properties-printer.ts';
import { keyPrefix } from '../keys/prefix.ts';

export const FORMATS = ['yaml', 'json', 'properties'] as const;
export type Format = (typeof FORMATS)[number];

/** Spring Boot separates documents with this line. For other readers, it is a comment. */
const DOCUMENT_SEPARATOR = '#---\n';

type Printer = typeof import('../files/formats/printer.ts');

export interface PrintedLayers {
  readonly content: string;
  /** The ciphertexts in it. */
  readonly secrets: readonly Secret[];
  /** The keys whose texts are written as numbers without being known to be numbers, and would lose digits. */
  readonly guessedNumbers: readonly string[];
  readonly findings: readonly ReadFinding[];
}

type Notes = Omit<PrintedLayers, 'content'>;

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
    const secrets = unlessTooComplex(() => {
      const document = this.#read(layers);
      return secretsIn(document, this.#format === 'properties' ? propertiesOf(document) : undefined);
    });
    return (
      secrets ??
      layers.flatMap(({ entries }) =>
        [...entries.values()].flatMap(({ key, value }) => secretsInValue(key, value)),
      )
    );
  };

  /** Throws a `DocumentError` if the format cannot represent the document. */
  print(layers: readonly Layer[]): PrintedLayers {
    // The document takes more memory than its text, so it is dropped before printing.
    if (this.#format === 'properties') {
      const { properties, ...notes } = this.#readProperties(layers);
      return {
        content: splitIntoDocuments(properties).map(printProperties).join(DOCUMENT_SEPARATOR),
        ...notes,
      };
    }
    const { tree, ...notes } = this.#readTree(layers, this.#format);
    return { content: this.#printer.printTree(tree, this.#format, escapeControls), ...notes };
  }

  #readProperties(layers: readonly Layer[]): Notes & { readonly properties: readonly Property[] } {
    const document = this.#read(layers);
    const properties = propertiesOf(document);
    return {
      properties,
      secrets: secretsIn(document, properties),
      guessedNumbers: [],
      findings: findReplacedItems(document, properties),
    };
  }

  #readTree(layers: readonly Layer[], format: 'yaml' | 'json'): Notes & { readonly tree: ConfigMap } {
    const document = this.#read(layers);
    return {
      secrets: secretsIn(document),
      guessedNumbers: allMembers(document).flatMap(member => guessedKeyOf(member) ?? []),
      findings: [],
      tree: this.#printer.fileTreeOf(document, format),
    };
  }

  #read(layers: readonly Layer[]): Member {
    const options = this.#format === 'properties' ? READERS.properties : READERS.render;
    return read(layers, options, this.#printer.parseStoredJson).document();
  }
}

/** Properties override each other by name too, so they may use fewer secrets than their document. */
function secretsIn(document: Member, properties?: readonly Property[]): Secret[] {
  const members = allMembers(document);
  return secretsOf(
    properties === undefined
      ? members
      : [...properties, ...members.flatMap(({ base }) => (base ? { base } : []))],
  );
}

/** The key of a value such as `3.10` or `4512e34` that has no type. */
function guessedKeyOf({ value, source }: Member): string | undefined {
  if (!(value instanceof Literal) || source?.text?.trim() !== value.text) return undefined;
  const isGuess = !source.node.isTyped && source.node.shape.types === undefined;
  return isGuess && String(JSON.parse(value.text)) !== value.text ? source.key : undefined;
}
