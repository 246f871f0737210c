/* Runs an import: reads what its parser needs, plans it, and plans again if another client changes the document. */

import { isCiphertext } from '../../../config/document/encrypted.ts';
import { isJsonObject } from '../../../config/document/json-members.ts';
import type { Identity } from '../../age/identity.ts';
import type { Client } from '../../client.ts';
import type { ApplyOptions } from '../../config/commit.ts';
import { withRecords } from '../../config/layer-records.ts';
import type { Policy } from '../../config/policies.ts';
import {
  byKey,
  contextOfClient,
  type IdentityOption,
  identityFrom,
  loadPolicies,
} from '../../config/target.ts';
import { backOff, type ClientContext } from '../../context/context.ts';
import { hasCode, ignoring } from '../../errors.ts';
import { batchesOf } from '../../keys/batches.ts';
import { readEntries } from '../../keys/scattered.ts';
import { readMembers, streamEntries } from '../read/stored-members.ts';
import {
  type ImportedKey,
  type ImportPlan,
  ImportPlanner,
  type ImportRequest,
  type ParsedAgainst,
} from './import-planner.ts';
import type { ImportWriter } from './import-writer.ts';

/** How often an import is planned while other clients keep changing what it was merged with. */
const MAX_ATTEMPTS = 50;
/**
 * If this many conflicts in a row leave the planned writes unchanged, they come from a busy application, and not from
 * another import. The next attempt then drops its range conditions.
 */
const MAX_EQUAL_ATTEMPTS = 3;

/** One import, over all its attempts. */
export class Importer {
  readonly #client: Client;
  readonly #context: ClientContext;
  readonly #identity: Identity | undefined;
  #parsedAgainst: ParsedAgainst | undefined;
  #policies: Promise<Policy[]> | undefined;
  #attempts = 0;
  #equalAttempts = 0;
  #lastWrites = '';

  constructor(client: Client, options: IdentityOption) {
    this.#client = client;
    this.#context = contextOfClient(client);
    this.#identity = identityFrom(this.#context, options);
  }

  /** The policies are read once for each attempt. */
  policies(): Promise<Policy[]> {
    this.#policies ??= loadPolicies(this.#context);
    return this.#policies;
  }

  /** The stored texts that decide how a file is converted to keys, by path. */
  async readStored(prefix: string, segments: readonly string[]): Promise<Map<string, string>> {
    const { rev, entries = [] } = (await readMembers(this.#context, prefix, segments)) ?? {};
    const texts = new Map<string, string>();
    const objectMods = new Map<string, number>();
    // The file's members are merged into a stored JSON object, even into an encrypted one.
    const identity = entries.some(({ value }) => isCiphertext(value ?? '')) ? this.#identity : undefined;
    const policies = identity === undefined ? [] : await this.policies();
    for (const { key, value, mod } of entries) {
      const stored = value ?? '';
      const plain = isCiphertext(stored)
        ? await identity?.decryptForWriting(policies, key, stored).catch(ignoring('BAD_REQUEST'))
        : undefined;
      const text = plain !== undefined && isJsonObject(plain) ? plain : stored;
      if (isJsonObject(text)) objectMods.set(key, mod);
      texts.set(key.slice(prefix.length), text);
    }
    this.#parsedAgainst = rev === undefined ? undefined : { rev, objectMods };
    return texts;
  }

  /** The first of these keys that does not exist. */
  async findMissing(keys: readonly string[]): Promise<string | undefined> {
    const stored = byKey(await readEntries(this.#context, keys));
    return keys.find(key => !stored.has(key));
  }

  /** The first of these keys whose stored value is not empty. */
  async findFilled(keys: AsyncIterable<ImportedKey>): Promise<string | undefined> {
    for await (const batch of batchesOf(keys, ({ key }) => [{ op: 'set', key, value: '' }]))
      for await (const { key, value } of streamEntries(
        this.#context,
        batch.map(({ key }) => key),
      ))
        if (value) return key;
    return undefined;
  }

  async plan(request: ImportRequest): Promise<ImportPlan> {
    const policies = await withRecords(this.#context, await this.policies(), [request.prefix ?? '']);
    const basis = { policies, identity: this.#identity, parsedAgainst: this.#parsedAgainst };
    return new ImportPlanner(this.#client, request, basis).plan();
  }

  /**
   * Resolves with false, and writes nothing, if another client has changed the document since it was read. The caller
   * then parses and plans again, so that concurrent imports take effect one after the other.
   */
  async apply(writer: ImportWriter, options: ApplyOptions): Promise<boolean> {
    const { counts, conditions, isReviewed } = writer.writes;
    this.#attempts += 1;
    this.#policies = undefined;
    const mayRetry = !isReviewed && this.#attempts < MAX_ATTEMPTS;
    const isGuarded = mayRetry && conditions.length > 0 && this.#equalAttempts < MAX_EQUAL_ATTEMPTS;
    try {
      if (await writer.apply(options, isGuarded ? conditions : [])) return true;
      const writes = await describeWrites(writer);
      this.#equalAttempts = writes === this.#lastWrites ? this.#equalAttempts + 1 : 0;
      this.#lastWrites = writes;
    } catch (error) {
      if (!mayRetry || !hasCode(error, 'CONFLICT') || counts.imported + counts.removed > 0) throw error;
    }
    // The delay does not grow. After a conflict, another import has just finished, and waiting longer for a busy
    // application would not help.
    await backOff(this.#context, 1);
    return false;
  }
}

/** Unlike a diff id, this leaves out the old values, which an application may change all the time. */
async function describeWrites(writer: ImportWriter): Promise<string> {
  const writes: unknown[] = [];
  for await (const { key, after } of writer.changes()) writes.push([key, after?.value]);
  return JSON.stringify(writes);
}
