/* Checks a secret against its place in a layer, and encrypts it for that place. */
import { createToken } from '../../../client/tooling/apply/tokens.ts';
import { trimName } from '../../../config/document/shape.ts';
import type { ConfigNode } from '../../../config/document/tree.ts';
import { parseJson } from '../../../src/wire/json.ts';
import { TYPED_FORMATS } from '../../formats/settings.ts';
import type { Layer } from '../../manifest/manifest.ts';
import { describeViolation, hasDeclaredType, ruleBrokenBy } from '../../manifest/schema-checks.ts';
import { formatOf } from '../../manifest/source-file.ts';
import { UsageError } from '../../program/command-spec.ts';
import { printError } from '../../program/output.ts';

const COMMAND = 'secrets encrypt';

/** The names and indexes that lead to a key. */
export type Place = readonly (string | number)[];

/** Checks a secret against the schema. This is the only chance, since later commands see only ciphertext. */
export function findViolation(secret: string, key: string, layer: Layer, place: Place): string | undefined {
  const broken = ruleBrokenBy(secret, layer, place);
  return broken && describeViolation({ ...broken, key });
}

export function encryptFor(secret: string, key: string, layer: Layer, place: Place): Promise<string> {
  const isTyped = TYPED_FORMATS.includes(formatOf(layer.file) ?? 'yaml') || hasDeclaredType(layer, place);
  if (!isTyped && parseJson(secret) !== undefined)
    printError(
      `${COMMAND}: warning: ${layer.file} has no types, so readers may take this secret for a number or other JSON; give ${key} the type "string" in the schema`,
    );
  return createToken(secret, layer.recipients, isInsideList(place));
}

export function isInsideList(place: Place): boolean {
  return place.some(name => typeof name === 'number');
}

/** Splits a key into names and list indexes. A number counts as an index, unless the file has an object there. */
export function placeOf(key: string, { prefix, file }: Layer, root: ConfigNode | undefined): Place {
  const format = formatOf(file) ?? 'yaml';
  const segments = key.slice(prefix.length).split(format === 'properties' ? /[./]/ : '/');
  if (!TYPED_FORMATS.includes(format)) return segments;
  const place: (string | number)[] = [];
  for (let node = root; segments.length > 0;) {
    // A name may contain slashes, and then takes several segments.
    const names = node instanceof Map ? [...node.keys()] : [];
    const rest = `${segments.join('/')}/`;
    const name = names.find(other => rest.startsWith(`${trimName(other)}/`)) ?? (segments[0] as string);
    segments.splice(0, trimName(name).split('/').length);
    const isIndex = !(node instanceof Map) && /^\d+$/.test(name);
    if (Array.isArray(node) && !isIndex)
      throw new UsageError(
        `${COMMAND}: ${prefix}${place.join('/')} is a list; name its item by an index, starting at 0`,
      );
    place.push(isIndex ? Number(name) : name);
    node = node instanceof Map ? node.get(name) : Array.isArray(node) ? node[Number(name)] : undefined;
  }
  return place;
}
