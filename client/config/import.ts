/*
 * Loads the target of an import, and plans it. A file is compared with the stored document as a whole. Bulk data does
 * not fit in memory, so it is planned batch by batch while it is written.
 */

import type { Finding } from '../../src/config/findings.ts';
import type { ImportGoal, Plan, Target, Version, Write } from '../../src/config/plan.ts';
import { plan } from '../../src/config/plan.ts';
import { isBlankText, secretsOf } from '../../src/config/secrets.ts';
import { isCiphertext } from '../../src/document/encrypted.ts';
import { isJsonObject } from '../../src/document/json-members.ts';
import { directoriesOf, isOutline } from '../../src/document/outline.ts';
import { FEATURE_LEVEL } from '../../src/wire/feature-levels.ts';
import { byCodePoint } from '../../src/wire/key-order.ts';
import type { Client } from '../client.ts';
import type { Identity } from '../encryption/identity.ts';
import { hasCode, ignoring } from '../errors.ts';
import { batchesOf } from '../recipes/batches.ts';
import { backOff, type ClientContext } from '../recipes/context.ts';
import { rangeOfPrefix } from '../recipes/key-selection.ts';
import type { Entry } from '../results.ts';
import { type ApplyOptions, hasLevel } from './commit.ts';
import { type ImportCounts, ImportWriter } from './import-writer.ts';
import {
  comparedCharsOf,
  firstSegmentAfter,
  MAX_COMPARED_CHARS,
  rangesOfMembers,
  readEntries,
  readMembers,
} from './stored-members.ts';
import { readSurroundings } from './surroundings.ts';
import {
  byKey,
  contextOfClient,
  type IdentityOption,
  identityFrom,
  loadPolicies,
  withoutReencryptions,
} from './target.ts';

/** How often an import is planned while other clients keep changing what it was merged with. */
const MAX_ATTEMPTS = 50;
/** If a change to the prefix leads to the same writes this often, it comes from an application and not from an import. */
const MAX_EQUAL_ATTEMPTS = 3;
/** Beyond this total, the secrets that --prune finds are bulk data, and their values are not held. */
const MAX_PRUNED_SECRET_CHARS = 4 * 1_048_576;
/** A warning names only a few keys, and bulk data could have a finding for each. Only new codes exceed this. */
const MAX_FINDINGS = 10_000;

export interface ImportedKey {
  readonly key: string;
  readonly value: string;
}

export interface ImportRequest extends Pick<ImportGoal, 'keepSecrets'> {
  /** What the keys begin with. Undefined for an export. */
  readonly prefix: string | undefined;
  /** Can be called repeatedly. */
  keys(): AsyncIterable<ImportedKey>;
  /** The first segments of the paths that a file names, with or without a key. */
  readonly segments: Iterable<string>;
  /** The keys whose values are masked in the source. */
  readonly maskedKeys: readonly string[];
  /** Set if the other keys of the prefix are removed. */
  readonly prune: { readonly sourceKeys: ReadonlySet<string>; readonly showsValues: boolean } | undefined;
  /** Whether the diff is shown for approval, so that no key may change before it is applied. */
  readonly isReviewed: boolean;
  onProgress(counts: Readonly<ImportCounts>): void;
}

/** What the parser of a file has read of the stored document. */
interface ParsedAgainst {
  readonly rev: number;
  /** The mod revisions of the JSON objects that the file's members may have been merged into. */
  readonly objectMods: ReadonlyMap<string, number>;
}

/** The keys that --prune removes. */
interface Pruned {
  /** Those that `plan` must see: outlines, and secrets, which the source may keep or rename. */
  readonly planned: Map<string, Version>;
  /** The secrets that `keepSecrets` keeps, and whose values did not fit in `planned`. */
  readonly kept: string[];
  readonly others: Write[];
  /** Those of the others that hold a secret. */
  readonly lost: string[];
  /** How many keys without a lease the prefix has. */
  readonly storedCount: number;
}

/** One attempt of an import. */
export interface ImportPlan {
  /** For bulk data, these are complete only once all writes have been read. */
  readonly findings: readonly Finding[];
  /** Whether the prefix has keys to prune, even if they are secrets that will be kept. */
  readonly prunesKeys: boolean;
  /** The imported keys as they will be, changed or not, and then the removed ones. Outlines come first. */
  results(): AsyncGenerator<{ readonly key: string; readonly value: string | null }>;
  /** Can be called only once. */
  openWriter(): Promise<ImportWriter>;
}

/** One import, over all its attempts. */
export class Importer {
  readonly #client: Client;
  readonly #context: ClientContext;
  readonly #identity: Identity | undefined;
  #parsedAgainst: ParsedAgainst | undefined;
  #attempts = 0;
  #equalAttempts = 0;
  #lastWrites = '';

  constructor(client: Client, options: IdentityOption) {
    this.#client = client;
    this.#context = contextOfClient(client);
    this.#identity = identityFrom(this.#context, options);
  }

  /** The stored texts that decide how a file is converted to keys, by path. */
  async readStored(
    prefix: string,
    segments: readonly string[],
    isExact: boolean,
  ): Promise<Map<string, string>> {
    const { rev, entries = [] } = (await readMembers(this.#context, prefix, segments)) ?? {};
    const texts = new Map<string, string>();
    const objectMods = new Map<string, number>();
    // In an exact document, the file's members are merged into a stored JSON object, even into an encrypted one.
    const merges = isExact || entries.some(({ key, value }) => isOutline(key, value));
    const identity =
      merges && entries.some(({ value }) => isCiphertext(value ?? '')) ? this.#identity : undefined;
    const policies = identity === undefined ? [] : await loadPolicies(this.#context);
    for (const { key, value, mod } of entries) {
      const stored = value ?? '';
      const plain = isCiphertext(stored)
        ? await identity?.decryptForWriting(policies, key, stored).catch(ignoring('BAD_REQUEST'))
        : undefined;
      const text = plain !== undefined && isJsonObject(plain) ? plain : stored;
      if (merges && isJsonObject(text)) objectMods.set(key, mod);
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

  async plan(request: ImportRequest): Promise<ImportPlan> {
    const policies = await loadPolicies(this.#context);
    const { planned, pruned, keys } = await this.#planDocument(request, policies);
    const batches = () => (keys === undefined ? this.#planBatches(request, policies) : [planned]);
    const removals = [
      ...(pruned?.others ?? []),
      ...planned.writes.filter(({ after }) => after === undefined),
    ];
    removals.sort((a, b) => byCodePoint(a.key, b.key));
    const findings = [...planned.findings];
    if (pruned?.lost.length) findings.push({ code: 'secret-lost', keys: pruned.lost, by: 'import' });
    const counts = { imported: 0, unchanged: request.maskedKeys.length, removed: 0 };

    async function* sets(): AsyncGenerator<Write> {
      const codes = new Set<string>();
      for await (const batch of batches()) {
        for (const finding of batch === planned ? [] : batch.findings) {
          if (findings.length < MAX_FINDINGS || !codes.has(finding.code)) findings.push(finding);
          codes.add(finding.code);
        }
        counts.unchanged += (batch.unchanged?.size ?? 0) + (batch.kept?.length ?? 0);
        yield* batch.writes.filter(({ after }) => after !== undefined);
        request.onProgress(counts);
      }
    }

    const { isReviewed, onProgress } = request;
    const writes = { sets: sets(), removals, conditions: planned.conditions, isReviewed, counts, onProgress };
    return {
      findings,
      prunesKeys: pruned !== undefined && pruned.planned.size + pruned.others.length > 0,
      async *results() {
        if (keys === undefined && request.keepSecrets === undefined) yield* request.keys();
        else for await (const batch of batches()) yield* resultsOf(batch, keys ?? []);
        for (const { key } of removals) yield { key, value: null };
      },
      openWriter: () => ImportWriter.read(this.#context, writes),
    };
  }

  /**
   * Resolves with false, and writes nothing, if another client has changed the document since it was read. The caller
   * then parses and plans again, so that concurrent imports take effect one after the other.
   */
  async apply(writer: ImportWriter, options: ApplyOptions): Promise<boolean> {
    const { counts, conditions, isReviewed } = writer.writes;
    this.#attempts += 1;
    const mayRetry = !isReviewed && this.#attempts < MAX_ATTEMPTS;
    const isGuarded =
      mayRetry &&
      conditions.length > 0 &&
      this.#equalAttempts < MAX_EQUAL_ATTEMPTS &&
      (await hasLevel(this.#context, FEATURE_LEVEL.policies));
    try {
      if (await writer.apply(options, isGuarded ? conditions : [])) return true;
      const writes = await describeWrites(writer);
      this.#equalAttempts = writes === this.#lastWrites ? this.#equalAttempts + 1 : 0;
      this.#lastWrites = writes;
    } catch (error) {
      if (!mayRetry || !hasCode(error, 'CONFLICT') || counts.imported + counts.removed > 0) throw error;
    }
    // The delay does not grow, since a conflict means that another client has finished, and an application never stops.
    await backOff(this.#context, 1);
    return false;
  }

  /** Plans the whole import. For bulk data, it plans only the removals, and returns no `keys`. */
  async #planDocument(
    request: ImportRequest,
    policies: Target['policies'],
  ): Promise<{ planned: Plan; pruned: Pruned | undefined; keys?: string[] }> {
    const context = this.#context;
    const values = await readIfSmall(request.keys());
    const keys = [...(values?.keys() ?? [])];
    const base = request.prefix ?? commonDirectoryOf(keys);
    const names = [...keys, ...request.maskedKeys].map(key => firstSegmentAfter(base, key));
    const items = request.keepSecrets ? await this.#findListItems(base, names) : [];
    const segments = [...names, ...request.segments, ...items];
    const members = values && (await readMembers(context, base, segments, key => values.has(key)));
    const pruned = await this.#findPruned(request, { base, policies }, members?.entries ?? []);
    const kept = new Set([...request.maskedKeys, ...(pruned?.kept ?? [])]);
    const keeps = (key: string) => kept.has(key);
    const removes = (key: string) => pruned !== undefined && key.startsWith(base);
    const entries = new Map(pruned?.planned);
    if (values === undefined || members === undefined) {
      const goal = { values: new Map(), removes, keeps, isVerbatim: true };
      return { pruned, planned: await this.#plan(request, { base, entries, policies }, goal) };
    }
    // The prefix itself is a key without a segment.
    const own = await readEntries(context, values.has(base) ? [base] : []);
    for (const entry of [...(await readSurroundings(context, base, {})), ...members.entries, ...own])
      entries.set(entry.key, entry);
    const rev = Math.min(members.rev, this.#parsedAgainst?.rev ?? members.rev);
    const isExact = [...values].some(([key, { value }]) => isOutline(key, value));
    const wholePrefix = pruned && [{ ...rangeOfPrefix(base), count: pruned.storedCount }];
    const ranges = wholePrefix ?? (isExact ? rangesOfMembers(base, segments) : []);
    const target = { base, entries, policies, guarded: { rev, ranges } };
    return { pruned, keys, planned: await this.#plan(request, target, { values, removes, keeps }) };
  }

  async *#planBatches(request: ImportRequest, policies: Target['policies']): AsyncGenerator<Plan> {
    for await (const batch of batchesOf(request.keys(), ({ key, value }) => [{ op: 'set', key, value }])) {
      const values = new Map(batch.map(({ key, value }) => [key, { value }]));
      const entries = byKey(await readEntries(this.#context, [...values.keys()]));
      yield this.#plan(request, { base: '', entries, policies }, { values, isVerbatim: true });
    }
  }

  async #plan(request: ImportRequest, target: Target, goal: Omit<ImportGoal, 'kind'>): Promise<Plan> {
    const { keepSecrets, isReviewed } = request;
    const values = await withoutReencryptions(target, goal.values, this.#identity);
    const mergedMods = this.#parsedAgainst?.objectMods;
    return plan(target, { ...goal, kind: 'import', values, keepSecrets, isReviewed, mergedMods });
  }

  /** The first segments of all stored items of lists such as `db[0].name`, since a secret moves with its item. */
  async #findListItems(base: string, names: readonly string[]): Promise<string[]> {
    const segments: string[] = [];
    try {
      for (const start of new Set(names.flatMap(name => /^.*?\[(?=\d+\])/s.exec(name) ?? [])))
        for await (const key of this.#client.list(base + start)) segments.push(firstSegmentAfter(base, key));
    } catch (error) {
      if (!hasCode(error, 'DENIED')) throw error;
    }
    return segments;
  }

  /** Keys with a lease are left alone. */
  async #findPruned(
    request: ImportRequest,
    { base, policies }: Omit<Target, 'entries'>,
    compared: readonly Entry[],
  ): Promise<Pruned | undefined> {
    if (request.prune === undefined) return undefined;
    const { sourceKeys, showsValues } = request.prune;
    const planned = new Map<string, Version>();
    const others: Write[] = [];
    const [kept, lost]: [string[], string[]] = [[], []];
    const comparedKeys = new Set(compared.map(({ key }) => key));
    let [storedCount, secretChars] = [0, 0];
    for await (const entry of this.#client.list(base, { values: true })) {
      const { key, value, lease } = entry;
      if (lease !== undefined) continue;
      storedCount += 1;
      if (sourceKeys.has(key)) continue;
      const secrets = [...secretsOf(policies, key, value)];
      if (secrets.length > 0) secretChars += comparedCharsOf(key, value);
      const isPlannedSecret = secrets.length > 0 && secretChars <= MAX_PRUNED_SECRET_CHARS;
      if (isPlannedSecret || comparedKeys.has(key) || isOutline(key, value)) planned.set(key, entry);
      else if (request.keepSecrets && secrets.length > 0) {
        planned.set(key, { value: '', mod: entry.mod });
        kept.push(key);
      } else {
        const guard = request.isReviewed ? entry.mod : undefined;
        others.push({ key, before: showsValues ? entry : undefined, after: undefined, guard });
        if (secrets.some(({ text }) => !isBlankText(text))) lost.push(key);
      }
    }
    return { planned, kept, others, lost, storedCount };
  }
}

/** Unlike a diff id, this leaves out the old values, which an application may change all the time. */
async function describeWrites(writer: ImportWriter): Promise<string> {
  const writes: unknown[] = [];
  for await (const { key, after } of writer.changes()) writes.push([key, after?.value]);
  return JSON.stringify(writes);
}

/** Undefined for bulk data, and if there are no keys. */
async function readIfSmall(keys: AsyncIterable<ImportedKey>): Promise<Map<string, Version> | undefined> {
  const values = new Map<string, Version>();
  let chars = 0;
  for await (const { key, value } of keys) {
    values.set(key, { value });
    chars += comparedCharsOf(key, value);
    if (chars > MAX_COMPARED_CHARS) return undefined;
  }
  return values.size === 0 ? undefined : values;
}

/** The values that a plan sets or finds unchanged: the outlines, and then the others in the order of `keys`. */
function resultsOf({ writes, unchanged = new Map() }: Plan, keys: readonly string[]): ImportedKey[] {
  const texts = new Map(unchanged);
  for (const { key, after } of writes) if (after !== undefined) texts.set(key, after.value ?? '');
  const results = [...new Set([...keys, ...texts.keys()])].flatMap(key => {
    const value = texts.get(key);
    return value === undefined ? [] : { key, value };
  });
  const isToOutline = ({ key, value }: ImportedKey) => isOutline(key, value);
  return [...results.filter(isToOutline), ...results.filter(result => !isToOutline(result))];
}

function commonDirectoryOf(keys: readonly string[]): string {
  return (
    directoriesOf(keys[0] ?? '').findLast(directory => keys.every(key => key.startsWith(directory))) ?? ''
  );
}
