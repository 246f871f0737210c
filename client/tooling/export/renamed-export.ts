/*
 * An export that renames its keys to another prefix. Ciphertext does not name its recipients, so the import could not
 * tell whether readers at the new prefix can decrypt it. Only the export knows both prefixes, so it compares their
 * recipients. Keys that the user may not read are not checked.
 */

import { baseKeyOf, copyBaseKey, layerOfBaseKey } from '../../../config/document/base.ts';
import { recipientsOf } from '../../../config/document/encrypted.ts';
import type { PlanPolicy } from '../../../config/engine/plan.ts';
import { areSameRecipients, ciphertextsOf, secretsOf } from '../../../config/engine/secrets.ts';
import { excerpt } from '../../../src/wire/text.ts';
import type { Client } from '../../client.ts';
import { readChains } from '../../config/bases.ts';
import { contextOfClient } from '../../config/target.ts';
import { localError } from '../../errors.ts';
import { readScattered } from '../../keys/scattered.ts';
import { textsOf } from '../../keys/surroundings.ts';
import type { Entry } from '../../results.ts';

interface Exported extends Pick<Entry, 'key' | 'value'> {
  readonly lease?: unknown;
}

/** Resolves with the values of those keys that exist. */
export type TextReader = (keys: readonly string[]) => Promise<ReadonlyMap<string, string>>;

export interface Renaming {
  /** Undefined for a key that is not exported. */
  newKeyOf(key: string): string | undefined;
  /** The policies of the old and the new prefix. */
  readonly policies: readonly PlanPolicy[];
  readonly readTexts: TextReader;
}

export function textsIn(client: Client): TextReader {
  return async keys => textsOf(await readScattered(contextOfClient(client), keys));
}

/** Yields the entries with their new keys. If a secret is for other recipients, it rejects before the first one. */
export async function* renameEntries(
  read: () => AsyncIterable<Exported>,
  renaming: Renaming,
): AsyncGenerator<Exported> {
  const checked = new Set<string>();
  if (renaming.policies.some(({ recipients }) => recipients !== undefined)) {
    const crossings: Crossing[] = [];
    for await (const entry of read()) crossings.push(...crossingsOf(entry, renaming));
    await checkCrossings(crossings, renaming);
    for (const { ciphertext } of crossings) checked.add(ciphertext);
  }
  for await (const entry of read()) {
    // A secret may have been written since the first pass.
    const crossings = crossingsOf(entry, renaming).filter(({ ciphertext }) => !checked.has(ciphertext));
    if (crossings.length > 0) await checkCrossings(crossings, renaming);
    const layer = layerOfBaseKey(entry.key);
    const value = layer === undefined ? entry.value : await copyBase(layer, entry, renaming);
    if (value !== undefined) yield { ...entry, key: renaming.newKeyOf(entry.key) as string, value };
  }
}

/** Undefined if the layer is exported onto one of its bases, however far down. */
async function copyBase(
  layer: string,
  { key, value }: Exported,
  { newKeyOf, readTexts }: Renaming,
): Promise<string | undefined> {
  const texts = new Map([[key, value ?? '']]);
  await readChains([layer], async layers => {
    for (const [other, text] of await readTexts(layers.filter(one => one !== layer).map(baseKeyOf)))
      texts.set(other, text);
    return texts;
  });
  return copyBaseKey(key, value ?? '', newKeyOf, other => texts.get(other));
}

/** A ciphertext whose new place does not have the recipients of the old one. */
interface Crossing {
  /** Its key, followed by its path if it is a member of a JSON value. */
  readonly name: string;
  readonly newName: string;
  readonly newKey: string;
  readonly ciphertext: string;
}

/** An import skips the keys that have a lease. */
function crossingsOf({ key, value, lease }: Exported, { newKeyOf, policies }: Renaming): Crossing[] {
  return (lease === undefined ? ciphertextsOf(key, value) : []).flatMap(({ key: name, text }) => {
    const newKey = newKeyOf(key) as string;
    const newName = newKey + name.slice(key.length);
    const isSame = areSameRecipients(recipientsOf(policies, name), recipientsOf(policies, newName));
    return isSame ? [] : { name, newName, newKey, ciphertext: text };
  });
}

/**
 * Rejects a crossing unless the new key already has that ciphertext, or has neither recipients nor a secret to lose.
 */
async function checkCrossings(
  crossings: readonly Crossing[],
  { policies, readTexts }: Renaming,
): Promise<void> {
  const stored = await readTexts([...new Set(crossings.map(({ newKey }) => newKey))]);
  for (const { name, newName, newKey, ciphertext } of crossings) {
    const secrets = [...secretsOf(policies, newKey, stored.get(newKey))];
    const hasRecipients = recipientsOf(policies, newName).length > 0;
    const isStored = secrets.some(({ key, text }) => key === newName && text === ciphertext);
    if (isStored || (!hasRecipients && secrets.length === 0)) continue;
    const problem = hasRecipients
      ? `does not have the recipients of ${excerpt(newName)}, whose readers may be unable to decrypt it; add --identity, so that the import encrypts it again`
      : `would replace the secret in ${excerpt(newKey)}, which does not have its recipients; give that prefix the same recipients with raftline policy set`;
    const message = `the encrypted ${excerpt(name)} ${problem}, or copy the other keys with raftline promote`;
    throw localError('BAD_REQUEST', message, { op: 'list' }, { key: name });
  }
}
