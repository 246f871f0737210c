/* Renders the merged document of several prefixes, without a template. */
import { extname } from 'node:path';
import type { Client, Entry } from '../../client/client.ts';
import type { ReaderNotes } from '../../client/recipes/cache-file.ts';
import type { View } from '../../client/recipes/view.ts';
import { layerOf } from '../../src/config/read.ts';
import { ANY_SHAPE, type Shape } from '../../src/document/shape.ts';
import { DocumentError } from '../../src/document/tree.ts';
import { prefixesOverlap } from '../../src/wire/binary-key.ts';
import { policiesOf } from '../changes/policies.ts';
import { shapeOfPrefix } from '../changes/schemas.ts';
import { type Invocation, UsageError } from '../program/command-spec.ts';
import { printError, quoteIfNeeded } from '../program/output.ts';
import { FORMATS, type Format, type LayeredDocument } from './layered-document.ts';
import type { Renderer, RendererOptions, Rendering } from './renderer.ts';

type Schemas = NonNullable<ReaderNotes['schemas']>;

/** The format in which the arguments are to be written as layers; undefined if the argument is a template. */
export function renderedFormatOf({ args, flags }: Invocation): Format | undefined {
  // No template ends with a slash.
  if (flags.format === undefined && !args.every(arg => arg.endsWith('/'))) {
    if (args.length === 1) return undefined;
    throw new UsageError('render: give one template, or prefixes and --format yaml, json or properties');
  }
  const name = flags.format ?? extname(String(flags.out)).slice(1).toLowerCase().replace(/^yml$/, 'yaml');
  const format = FORMATS.find(known => known === name);
  if (format === undefined) throw new UsageError('render: prefixes need --format yaml, json or properties');
  if (flags.bytes) throw new UsageError('render: --bytes requires a template');
  return format;
}

interface DocumentOptions extends RendererOptions {
  readonly client: Client;
}

/** An empty file would start an application with none of its settings. */
class EmptyLayersError extends Error {}

export class DocumentRenderer implements Renderer {
  readonly hasTargets = true;
  readonly #document: LayeredDocument;
  readonly #prefixes: readonly string[];
  readonly #view: View;
  readonly #options: DocumentOptions;
  /** The schemas of the previous rendering. */
  #schemas: Schemas | undefined;
  readonly #notedKeys = new Set<string>();

  constructor(document: LayeredDocument, view: View, options: DocumentOptions) {
    this.#document = document;
    this.#prefixes = document.prefixes;
    this.#view = view;
    this.#options = options;
  }

  async render(): Promise<Rendering> {
    const { result: layers, saveCache } = await this.#view.load(entriesOf => {
      this.#options.onRead();
      return this.#prefixes.map(prefix => ({
        prefix,
        entries: [...(entriesOf({ prefix })?.values() ?? [])],
      }));
    });
    const { decryptedKeys } = this.#view;
    if (layers.every(({ entries }) => entries.length === 0))
      throw new EmptyLayersError(
        `no key has ${layers.length === 1 ? 'this prefix' : 'any of these prefixes'}`,
      );
    const schemas = await this.#readSchemas();
    this.#schemas = schemas;
    const shapes = shapesOf(this.#prefixes, schemas);
    const print = (entriesByLayer: readonly (readonly Entry[])[]) =>
      this.#document.print(
        layers.map(({ prefix }, index) => layerOf(prefix, entriesByLayer[index] ?? [], shapes[index])),
      );
    let printed = print(layers.map(({ entries }) => entries));
    // The view has chosen its secrets without the schemas, whose names can bring another one into the document.
    if (printed.secrets.length > 0)
      printed = print(
        await Promise.all(layers.map(({ entries }) => this.#view.decrypt(entries, printed.secrets))),
      );
    const { content, guessedNumbers, findings } = printed;
    for (const key of guessedNumbers) this.#noteGuessedNumber(key);
    return { content, findings, decryptedKeys, saveCache: () => saveCache({ schemas }) };
  }

  reportError(error: unknown): number {
    if (!(error instanceof EmptyLayersError || error instanceof DocumentError)) throw error;
    const path =
      error instanceof DocumentError && error.path !== undefined ? `${quoteIfNeeded(error.path)} ` : '';
    printError(
      `render ${this.#prefixes.map(prefix => quoteIfNeeded(prefix)).join(' ')}: ${path}${error.message}`,
    );
    return error instanceof EmptyLayersError ? 1 : 2;
  }

  /** The schemas that concern the layers. An outage must not change the types, so the last known ones are used then. */
  async #readSchemas(): Promise<Schemas> {
    if (this.#view.stale?.isFromFile) {
      const saved = this.#view.notesFromFile?.schemas;
      if (saved === undefined)
        printError('render: another reader wrote the cache file, without the schemas, so types may differ');
      return saved ?? [];
    }
    try {
      return (await policiesOf(this.#options.client)).flatMap(({ prefix, schema, isStandard }) => {
        const isRelevant = isStandard && this.#prefixes.some(layer => prefixesOverlap(layer, prefix));
        return isRelevant && schema !== undefined ? [{ prefix, schema }] : [];
      });
    } catch (error) {
      if (this.#schemas === undefined) throw error;
      return this.#schemas;
    }
  }

  #noteGuessedNumber(key: string): void {
    if (this.#notedKeys.has(key) || this.#options.isQuiet) return;
    this.#notedKeys.add(key);
    printError(
      `render: ${quoteIfNeeded(key)} is written as a number, whose spelling parsers change; if it is a string, say so with import --exact or a schema`,
    );
  }
}

/** A layer without a schema is read like the last one that has one, since it overrides the same settings. */
function shapesOf(prefixes: readonly string[], schemas: Schemas): Shape[] {
  const policies = schemas.map(policy => ({ ...policy, isStandard: true }));
  const shapes = prefixes.map(prefix => shapeOfPrefix(policies, prefix));
  const fallback = shapes.findLast(shape => shape !== ANY_SHAPE) ?? ANY_SHAPE;
  return shapes.map(shape => (shape === ANY_SHAPE ? fallback : shape));
}
