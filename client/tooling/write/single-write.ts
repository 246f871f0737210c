/* Checks that a write of one key has the effect that its user expects, in the document around that key. */

import { isPlaceholder } from '../../../config/document/document.ts';
import { isJsonObject } from '../../../config/document/json-members.ts';
import { directoriesOf, outlineKeyOf } from '../../../config/document/outline.ts';
import { OutlineIndex } from '../../../config/document/outline-index.ts';
import { parentsOf } from '../../../config/document/paths.ts';
import { plainScalar } from '../../../config/document/plain-scalar.ts';
import type { Finding } from '../../../config/engine/findings.ts';
import { excerpt } from '../../../src/wire/text.ts';
import type { Client } from '../../client.ts';
import { contextOfClient } from '../../config/target.ts';
import { EncryptedPrefixes } from '../../encryption/encrypted-prefixes.ts';
import { PolicyLoader } from '../../encryption/policy-loader.ts';
import { ignoring, localError } from '../../errors.ts';

const BOOLEAN = /^(?:true|false)$/i;

/**
 * Rejects a write that would turn a boolean into a text, add a second spelling of a name, or add a key that readers do
 * not see. Resolves with the warnings for any other. An ordinary write costs one round trip.
 */
export async function checkSingleWrite(client: Client, key: string, value: string): Promise<Finding[]> {
  const nested = nestedSpellingOf(key);
  const parents = parentsOf(key).filter(parent => parent !== '');
  const dotted = dottedSpellingsOf(key);
  const near = await readTexts(client, [...parents, ...dotted, ...(nested === key ? [] : [nested])]);
  if (near.size === 0 && !isBooleanLookalike(value)) return [];

  const texts = new Map([
    ...near,
    ...(await readTexts(client, [key, ...directoriesOf(key).map(outlineKeyOf)])),
  ]);
  const index = new OutlineIndex(texts);
  const stored = texts.get(key);
  if (stored !== value && losesBoolean(index, key, value))
    refuse(key, 'is a boolean, and this value would make it a text; write true or false');
  if (stored !== undefined)
    return near.has(nested) ? [{ code: 'second-spelling', keys: [nested], later: key }] : [];
  const original = near.has(nested) ? nested : dotted.find(name => near.has(name) && index.members.has(name));
  if (original !== undefined)
    refuse(key, `would be a second spelling of ${excerpt(original)}; set that key instead`);
  const hider = parents.find(parent => hidesKeysBelow(index, parent));
  if (hider !== undefined && (index.directories.size > 0 || (await hasPolicy(client, key))))
    refuse(
      key,
      `would be hidden by the value of ${excerpt(hider)}; change that value with raftline edit, or remove it first`,
    );
  return [];
}

/** An import of properties stores the name `db.host` as `db/host`. */
function nestedSpellingOf(key: string): string {
  const nameStart = key.lastIndexOf('/') + 1;
  return key.slice(0, nameStart) + key.slice(nameStart).replaceAll('.', '/');
}

/** An import of YAML or JSON keeps the dots of a name, so `/app/db/host` may be stored as `/app/db.host`. */
function dottedSpellingsOf(key: string): string[] {
  return directoriesOf(key)
    .slice(0, -1)
    .map(directory => directory + key.slice(directory.length).replaceAll('/', '.'));
}

/** The words that people write for a boolean, but that JSON takes for a string. */
function isBooleanLookalike(text: string): boolean {
  return /^(?:true|false|yes|no|on|off)$/i.test(text) && text !== 'true' && text !== 'false';
}

/** A member of the type `yaml` keeps a spelling such as `True`, and may get another one that YAML knows. */
function losesBoolean({ members, values }: OutlineIndex, key: string, value: string): boolean {
  if (!isBooleanLookalike(value)) return false;
  const type = members.get(key)?.type;
  if (type !== 'yaml') return type === 'boolean';
  return (
    BOOLEAN.test(values.get(key) ?? '') && !(BOOLEAN.test(value) && typeof plainScalar(value) !== 'string')
  );
}

/** A plain value that no outline lists keeps the keys below it, as a logger does. So does `{}` outside an exact object. */
function hidesKeysBelow(index: OutlineIndex, parent: string): boolean {
  const text = index.values.get(parent);
  if (text === undefined) return false;
  return (
    index.members.has(parent) || (isJsonObject(text) && (!isPlaceholder(text) || index.isExactAt(parent)))
  );
}

async function hasPolicy(client: Client, key: string): Promise<boolean> {
  const loader = new PolicyLoader(contextOfClient(client), new EncryptedPrefixes());
  const policies = await loader.withoutSchemas([key], {}).catch(ignoreRejection);
  return policies?.some(({ prefix }) => key.startsWith(prefix)) === true;
}

async function readTexts(client: Client, keys: readonly string[]): Promise<Map<string, string>> {
  const entries = await Promise.all(keys.map(key => client.get(key).catch(ignoreRejection)));
  return new Map(entries.flatMap(entry => (entry?.value == null ? [] : [[entry.key, entry.value] as const])));
}

/** The user may have no permission for the keys around. The write itself reports an invalid key. */
const ignoreRejection = ignoring('DENIED', 'BAD_REQUEST', 'TOO_LARGE');

function refuse(key: string, problem: string): never {
  throw localError('BAD_REQUEST', `${excerpt(key)} ${problem}; nothing was written`, { op: 'set' }, { key });
}
