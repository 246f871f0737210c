/* Reads raftline.yaml. raftline.schema.json describes the same settings for editors. */

import { dirname, isAbsolute, join } from 'node:path';
import { RECORD_PREFIX } from '../../client/config/layer-records.ts';
import { jsonTextOf } from '../../config/document/json-text.ts';
import { trimName } from '../../config/document/shape.ts';
import { type ConfigNode, isBlank } from '../../config/document/tree.ts';
import { checkSchemaText } from '../../config/schema/schema-text.ts';
import { runToCompletion } from '../../server/state/work.ts';
import { readSmallFile } from '../../src/files/small-file.ts';
import { decodeTextFile } from '../../src/files/text-file.ts';
import { closestMatch } from '../../src/text/suggestions.ts';
import { RaftlineError } from '../../src/wire/errors.ts';
import { type Field, key as text } from '../../src/wire/fields.ts';
import { type ListedPolicy, POLICY_OPS } from '../../src/wire/policy-ops.ts';
import { quoteForShell } from '../../src/wire/shell.ts';
import { schemaJsonOf } from '../formats/schema-file.ts';
import { parseProfiles } from '../formats/spring-profiles.ts';
import { findNegation } from '../options/patterns.ts';
import { containsName, directoryPrefix } from '../options/prefix.ts';
import { type Flags, type Invocation, UsageError } from '../program/command-spec.ts';
import type { Problems } from './problems.ts';
import { describeFileError, locate, readSourceFile, type SourceFile } from './source-file.ts';

const DEFAULT_MANIFEST = 'raftline.yaml';
const DEFAULT_KEPT_VERSIONS = 50;

export const MANIFEST_FLAG = {
  file: {
    type: 'string',
    value: 'FILE',
    about: `the file that lists the layers (default: ${DEFAULT_MANIFEST})`,
  },
} satisfies Flags;

const { encrypt, keepVersions, partial, recipients } = POLICY_OPS['set-policy'].optional;
/** The settings at the top, which a layer may override. */
const SHARED_SETTINGS = { schema: text, encrypt, keepVersions };
export const TOP_SETTINGS = { name: text, ...SHARED_SETTINGS };
export const LAYER_SETTINGS = {
  file: text,
  profile: text,
  base: text,
  partial,
  recipients,
  ...SHARED_SETTINGS,
};

interface SchemaFile {
  readonly file: string;
  readonly text: string;
}

interface Settings {
  readonly name?: string;
  readonly file?: string;
  readonly profile?: readonly string[];
  readonly base?: string;
  readonly partial?: boolean;
  readonly recipients?: readonly string[];
  readonly schema?: SchemaFile | null;
  readonly encrypt?: readonly string[];
  readonly keepVersions?: number;
}

export interface Layer {
  readonly prefix: string;
  readonly file: string;
  /** The Spring profiles that choose the documents of its file. */
  readonly profiles: readonly string[] | undefined;
  readonly schemaFile: string | undefined;
  /** The layers that readers merge it over, lowest first. */
  readonly bases: readonly Layer[];
  /** Whether it may lack required members even when it is merged over its bases. */
  readonly isPartial: boolean;
  /** The patterns of its secrets. A layer without recipients has them too, although its policy cannot. */
  readonly encrypt: readonly string[];
  readonly recipients: readonly string[];
  readonly policy: ListedPolicy;
  /** The file and line that declare it. */
  readonly location: string;
  /** What a command needs to find its manifest: ` --file PATH`, or nothing for the default. */
  readonly manifestOption: string;
}

export interface Manifest {
  readonly path: string;
  /** A manifest with a name owns its layers. */
  readonly name: string | undefined;
  readonly layers: readonly Layer[];
}

export async function readManifest(
  { flags }: Invocation<typeof MANIFEST_FLAG>,
  problems: Problems,
): Promise<Manifest> {
  const path = flags.file ?? DEFAULT_MANIFEST;
  const source = await readSourceFile(path, { format: 'yaml' }).catch(error => {
    throw new UsageError(`${problems.command}: ${describeFileError(error, path)}`);
  });
  return new ManifestReader(source, problems).read();
}

class ManifestReader {
  readonly #source: SourceFile;
  readonly #problems: Problems;
  readonly #settings = new Map<string, Settings>();
  readonly #layers = new Map<string, Layer>();
  #shared: Settings = {};

  constructor(source: SourceFile, problems: Problems) {
    this.#source = source;
    this.#problems = problems;
  }

  read(): Manifest {
    const { root } = this.#source;
    this.#shared = this.#readSettings(
      new Map([...root].filter(([name]) => name !== 'layers')),
      '',
      TOP_SETTINGS,
    );
    const declared = root.get('layers');
    // With a name, `layers: {}` lets --prune remove the last layer.
    if (!(declared instanceof Map) || (declared.size === 0 && this.#shared.name === undefined))
      this.#stop('layers', '"layers" must name a file for each prefix, as in /app/: { file: app.yaml }');
    for (const [name, node] of declared) {
      const prefix = directoryPrefix(name);
      this.#checkPrefix(prefix);
      if (!(node instanceof Map && node.has('file')))
        this.#report(pathOf(prefix), `${prefix} needs a file, as in { file: app.yaml }`);
      this.#settings.set(prefix, this.#readSettings(node, `${pathOf(prefix)}/`, LAYER_SETTINGS));
    }
    this.#problems.stopIfAny();
    const layers = [...this.#settings.keys()].map(prefix => this.#layerAt(prefix, []));
    this.#problems.stopIfAny();
    return { path: this.#source.path, name: this.#shared.name, layers };
  }

  #checkPrefix(prefix: string): void {
    const overlaps = (other: string): boolean => other.startsWith(prefix) || prefix.startsWith(other);
    const other = [...this.#settings.keys(), RECORD_PREFIX].find(overlaps);
    if (!containsName(prefix))
      this.#report(pathOf(prefix), 'a layer cannot be the whole store; use a prefix such as /app/');
    else if (other !== undefined)
      this.#report(
        pathOf(prefix),
        `${prefix} overlaps ${other}; choose a prefix beside it, and use "base" to merge layers`,
      );
  }

  /** `schema` becomes a `SchemaFile`. */
  #readSettings(
    map: ConfigNode,
    directory: string,
    fields: Readonly<Record<string, Field<unknown>>>,
  ): Settings {
    const settings: Record<string, unknown> = {};
    const names = Object.keys(fields);
    for (const [name, node] of map instanceof Map ? map : []) {
      const path = directory + name;
      if (!names.includes(name)) {
        const match = closestMatch(name, names);
        const advice =
          match === undefined ? `the settings here are ${names.join(', ')}` : `did you mean ${match}?`;
        this.#report(path, `unknown setting "${name}"; ${advice}`);
      } else if (isBlank(node)) this.#report(path, `"${name}" has no value; give it one, or remove it`);
      else
        settings[name] = this.#readValue(
          path,
          name,
          JSON.parse(jsonTextOf(node, path)),
          fields[name] as Field<unknown>,
        );
    }
    return settings;
  }

  #readValue(path: string, name: string, value: unknown, field: Field<unknown>): unknown {
    // With these values, a layer drops a setting that it would inherit.
    if (name === 'schema' && value === null) return null;
    if (name === 'profile') return this.#readProfiles(path, value);
    if ((field === encrypt || field === recipients) && Array.isArray(value) && value.length === 0) return [];
    try {
      field.check(value, name, Number.POSITIVE_INFINITY);
    } catch (error) {
      if (!(error instanceof RaftlineError)) throw error;
      return this.#report(path, error.message);
    }
    return name === 'schema' ? this.#readSchema(path, this.#resolve(value as string)) : value;
  }

  #readProfiles(path: string, value: unknown): string[] | undefined {
    const texts = [value].flat();
    const profiles = texts.every(item => typeof item === 'string') ? parseProfiles(texts) : undefined;
    return profiles ?? this.#report(path, '"profile" must be one or more names, such as prod or [prod, eu]');
  }

  #readSchema(path: string, file: string): SchemaFile | undefined {
    try {
      const json = schemaJsonOf(file, decodeTextFile(readSmallFile(file), file));
      for (const problem of runToCompletion(checkSchemaText(json)).problems)
        this.#problems.add(file, problem);
      return { file, text: JSON.stringify(JSON.parse(json)) };
    } catch (error) {
      return this.#report(path, describeFileError(error, file));
    }
  }

  /** `dependants` are the layers that have led here through `base`. */
  #layerAt(prefix: string, dependants: readonly string[]): Layer {
    const known = this.#layers.get(prefix);
    if (known !== undefined) return known;
    const own = this.#settings.get(prefix) as Settings;
    const settings = { ...this.#shared, ...own };
    const { file = '', partial: isPartial = false, keepVersions = DEFAULT_KEPT_VERSIONS } = settings;
    const base =
      settings.base === undefined
        ? undefined
        : this.#baseOf(prefix, directoryPrefix(settings.base), dependants);
    const { recipients = base?.recipients ?? [] } = settings;
    const { schema = { file: base?.schemaFile, text: base?.policy.schema } } = settings;
    // What is secret in production is also secret in a canary over it.
    const encrypt = own.encrypt ?? [...new Set([...(this.#shared.encrypt ?? []), ...(base?.encrypt ?? [])])];
    // Such a pattern would match nothing, and so leave its secret unprotected.
    for (const pattern of encrypt.filter(pattern => pattern.startsWith(prefix)))
      this.#report(pathOf(prefix), `patterns are relative to their layer; remove ${prefix} from ${pattern}`);
    const negation = findNegation(encrypt);
    if (negation !== undefined)
      this.#problems.add(locate(this.#source, pathOf(prefix)), negation, { prefix, cause: negation });
    const layer: Layer = {
      prefix,
      file: this.#resolve(file),
      profiles: this.#profilesOf(prefix, settings),
      schemaFile: schema?.file,
      bases: base === undefined ? [] : [...base.bases, base],
      isPartial,
      encrypt,
      recipients,
      policy: {
        prefix,
        keepVersions,
        ...(schema?.text && { schema: schema.text }),
        // A node sees one layer at a time, so it must not ask for what a base provides.
        ...((isPartial || base !== undefined) && { partial: true }),
        ...(recipients.length > 0 && { recipients }),
        ...(recipients.length > 0 && encrypt.length > 0 && { encrypt }),
      },
      location: locate(this.#source, pathOf(prefix)),
      manifestOption:
        this.#source.path === DEFAULT_MANIFEST ? '' : ` --file ${quoteForShell(this.#source.path)}`,
    };
    this.#layers.set(prefix, layer);
    return layer;
  }

  /** In a lowest base, `default` only chooses the shared documents. The environments over it must not start with it. */
  #profilesOf(prefix: string, { profile, base }: Settings): Layer['profiles'] {
    if (base !== undefined || String(profile) !== 'default') return profile;
    const isOver = (other: Settings) => other.base !== undefined && directoryPrefix(other.base) === prefix;
    return this.#settings.values().some(isOver) ? [] : profile;
  }

  #baseOf(prefix: string, base: string, dependants: readonly string[]): Layer {
    const path = `${pathOf(prefix)}/base`;
    const chain = [...dependants, prefix];
    if (!this.#settings.has(base))
      this.#stop(
        path,
        `the base ${base} is not a layer; correct its name, or if another repository applies it, replace "base" with "partial: true"`,
      );
    if (chain.includes(base))
      this.#stop(path, `the bases form a cycle, ${[...chain, base].join(' -> ')}; remove one "base"`);
    return this.#layerAt(base, chain);
  }

  #resolve(file: string): string {
    return isAbsolute(file) ? file : join(dirname(this.#source.path), file);
  }

  #report(path: string, message: string): undefined {
    this.#problems.add(locate(this.#source, path), message);
  }

  #stop(path: string, message: string): never {
    this.#report(path, message);
    return this.#problems.stop();
  }
}

function pathOf(prefix: string): string {
  return `layers/${trimName(prefix)}`;
}
