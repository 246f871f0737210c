/* Converts the files of layers to keys, and stops wherever that would take a guess. It needs no cluster. */

import { isSecretKey, isToken, resolveTokens, type SecretFault } from '../../client/tooling/apply/tokens.ts';
import { KEPT_VALUE } from '../../config/document/sensitive.ts';
import { type ConfigNode, isBlank, Literal } from '../../config/document/tree.ts';
import { isSwitch } from '../../config/engine/secrets.ts';
import { RaftlineError } from '../../src/wire/errors.ts';
import { key as keyField, value as valueField } from '../../src/wire/fields.ts';
import { quoteForShell } from '../../src/wire/shell.ts';
import { writingRulesOf } from '../review/schemas.ts';
import type { Layer } from './manifest.ts';
import { Problems } from './problems.ts';
import { describeFileError, formatOf, locate, readSourceFile, type SourceFile } from './source-file.ts';

export interface LayerFile extends Layer {
  readonly source: SourceFile;
  /** The text to store at each key. */
  readonly values: ReadonlyMap<string, string>;
}

/** The files of some layers and of their bases, by prefix. */
export async function readLayerFiles(
  layers: readonly Layer[],
  problems: Problems,
): Promise<Map<string, LayerFile>> {
  const files = new Map<string, LayerFile>();
  for (const layer of new Set(layers.flatMap(layer => [...layer.bases, layer]))) {
    const source = await readSourceOf(layer, problems);
    if (source === undefined) continue;
    const file = { ...layer, source, values: valuesOf(layer, source, problems) };
    const bases = layer.bases.flatMap(({ prefix }) => files.get(prefix)?.source ?? []);
    checkBareNames(file, bases, problems);
    checkInheritedSecrets(file, bases, problems);
    files.set(layer.prefix, file);
  }
  problems.stopIfAny();
  return files;
}

/** What a layer's file would store, whatever its problems are. Undefined if it cannot be read. */
export async function readLayerValues(layer: Layer): Promise<LayerFile['values'] | undefined> {
  const ignored = new Problems('apply');
  const source = await readSourceOf(layer, ignored);
  return source && valuesOf(layer, source, ignored);
}

export async function readSourceOf(
  { file, location, policy, prefix, profiles }: Layer,
  problems: Problems,
): Promise<SourceFile | undefined> {
  try {
    return await readSourceFile(file, { shape: writingRulesOf([policy], prefix).shape, profiles });
  } catch (error) {
    problems.add(location, describeFileError(error, file));
    return undefined;
  }
}

export function locateKey({ prefix, source }: Pick<LayerFile, 'prefix' | 'source'>, key: string): string {
  return locate(source, key.slice(prefix.length));
}

function valuesOf(layer: Layer, source: SourceFile, problems: Problems): Map<string, string> {
  const { prefix, recipients } = layer;
  const values = new Map<string, string>();
  for (const [path, text] of source.texts) {
    const key = prefix + path;
    const { value, faults } = resolveTokens(layer, key, text);
    values.set(key, value);
    for (const fault of faults)
      if (fault.code !== 'blank' || recipients.length > 0)
        problems.add(locateKey({ prefix, source }, fault.key), describeFault(layer, fault));
    const problem = faults.length === 0 ? whyNotStorable(key, value) : undefined;
    if (problem !== undefined) problems.add(locate(source, path), problem);
  }
  return values;
}

function whyNotStorable(key: string, value: string): string | undefined {
  if (value === KEPT_VALUE)
    return `${key} has the mask that export prints; replace it with its value or a token`;
  try {
    keyField.check(key, 'key', Number.POSITIVE_INFINITY);
    valueField.check(value, 'value', Number.POSITIVE_INFINITY);
    return undefined;
  } catch (error) {
    if (error instanceof RaftlineError) return error.message;
    throw error;
  }
}

export function describeFault({ prefix, recipients, encrypt }: Layer, { key, code }: SecretFault): string {
  const pattern = encrypt.find(text => isSecretKey({ prefix, encrypt: [text] }, key));
  if (code === 'switch')
    return `${key} matches "encrypt", but is a switch, which a token would turn into a string; narrow the pattern ${pattern}`;
  if (recipients.length === 0)
    return `${key} is a secret, but ${prefix} has no recipients; give it some, or move the secret to a layer that has them`;
  const token = `the token from raftline secrets encrypt ${quoteForShell(key)}`;
  switch (code) {
    case 'plain':
      return `${key} matches "encrypt", but is not a token; narrow the pattern ${pattern} if it is no secret, or else replace it with ${token}`;
    case 'blank':
      return `${key} is a blank secret; use ${token}, or if there is none, remove it or write null in YAML or JSON`;
    case 'damaged':
      return `${key} has a damaged token, or quotes or other text around it; paste it again, or use ${token}`;
    case 'other-recipients':
      return `${key} has a token for other recipients than those of ${prefix}; if they have changed, run raftline secrets rotate --file raftline.yaml --identity FILE, and otherwise use ${token}`;
    case 'other-scope':
      return `${key} has a token that cannot move into or out of a list, since its secret could change type; use ${token}`;
  }
}

/** In YAML, a name without a value is null. It is usually a secret to fill in, or a section whose lines were removed. */
function checkBareNames(file: LayerFile, bases: readonly SourceFile[], problems: Problems): void {
  for (const [path, { node }] of file.source.members) {
    if (!isBlank(node)) continue;
    const key = file.prefix + path;
    const filled = bases.findLast(base => hasDataAt(base, path));
    if (file.recipients.length > 0 && isSecretKey(file, key))
      problems.add(locateKey(file, key), describeFault(file, { key, code: 'blank' }));
    else if (filled !== undefined)
      problems.add(
        locateKey(file, key),
        `${key} has no value, but ${filled.path} has data there; remove the line to keep that, or write null to erase it`,
      );
  }
}

function hasDataAt({ texts }: SourceFile, path: string): boolean {
  return Boolean(texts.get(path)) || [...texts.keys()].some(other => other.startsWith(`${path}/`));
}

/** A base may have a blank or a default where a complete layer has a secret. That must not reach the layer's readers. */
function checkInheritedSecrets(file: LayerFile, bases: readonly SourceFile[], problems: Problems): void {
  if (file.isPartial || file.recipients.length === 0) return;
  for (const [index, base] of bases.entries()) {
    const later = [...bases.slice(index + 1), file.source];
    for (const [path, { node }] of base.members) {
      const key = file.prefix + path;
      const isPlain = typeof node === 'string' ? !isToken(node) : node instanceof Literal;
      if (!isPlain || !isSecretKey(file, key) || later.some(source => overrides(source, path))) continue;
      if (isSwitch(base.texts.get(path) ?? '')) {
        problems.add(locate(base, path), describeFault(file, { key, code: 'switch' }));
        continue;
      }
      const kind = node === '' || isBlank(node) ? 'blank' : 'plain';
      const remedy = hasNull(file) ? 'set it to null, or' : 'remove that line, or set it here';
      problems.add(
        locateKey(file, key),
        `${key} inherits a ${kind} secret from ${locate(base, path)}; ${remedy} to the token from raftline secrets encrypt ${quoteForShell(key)}`,
      );
    }
  }
}

/** Whether the format of a layer's file can erase what a base has. */
export function hasNull({ file }: Layer): boolean {
  const format = formatOf(file);
  return format === 'yaml' || format === 'json';
}

/** Whether a file has a value at a path or above it. */
export function overrides({ members }: SourceFile, path: string): boolean {
  const isValue = (node: ConfigNode | undefined): boolean => node !== undefined && !(node instanceof Map);
  return path
    .split('/')
    .some((_, index, names) => isValue(members.get(names.slice(0, index + 1).join('/'))?.node));
}
