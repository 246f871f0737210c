/*
 * Every rule about secrets in a change is in this file. A secret is a key or a JSON member that a policy encrypts or
 * marks as sensitive, or that is ciphertext.
 *
 * `RULES` review the writes of every plan, whichever command it comes from. To add a rule, write a function, list it
 * there, and give its finding a text in plan-findings.ts. The rules after those decide which secrets a plan
 * leaves alone, and which it encrypts again.
 */

import { encryptedParts, isCiphertext, recipientsOf, type ValuePart } from '../../document/encrypted.ts';
import { parentsOf } from '../../document/paths.ts';
import { DigestSet } from '../digest-set.ts';
import type {
  CopyGoal,
  Goal,
  ImportGoal,
  PlanPolicy,
  StoredSecret,
  Target,
  Version,
  Write,
} from '../planning/goals.ts';
import type { PlanFinding } from '../planning/warnings.ts';
import { digestOf, MAX_LISTED_SECRETS, storedSecretsOf } from '../secret-summary.ts';
import {
  ciphertextsOf,
  eachLeafOf,
  hasEncryptedPart,
  isBlankText,
  isContainer,
  leavesOf,
  looksSecret,
} from '../secrets.ts';
import { restoreSecretMembers } from './keep-secrets.ts';

/** A planned change. Its keys are spelled as in the policies. */
interface Change {
  readonly goal: Goal;
  readonly policies: readonly PlanPolicy[];
  readonly stored: ReadonlyMap<string, Version>;
  readonly writes: readonly Write[];
  readonly keyOf: (name: string) => string;
  readonly base: string;
}

type Rule = (change: Change) => Iterable<PlanFinding>;

const RULES: readonly Rule[] = [
  lostSecrets,
  // Only the first refusal is reported, and invalid JSON is the cause of the secrets that it exposes.
  secretsInInvalidJson,
  exposedSecrets,
  plainSecrets,
  plainSources,
  foreignCiphertext,
  incompleteRotation,
];

/** A shorter secret may be part of another value by chance. */
const MIN_SEARCHED_CHARS = 6;
/** Switches and small numbers, which unrelated settings often share. A pattern such as `db/*` encrypts them too. */
const COMMON_TEXT = /^(?:true|false|yes|no|on|off|-?\d{1,2})$/i;
/** A default password such as `postgres` is also part of the URL or the image of its product. */
const WORD = /^[a-z]+$/;
/** A port or a host name, which a pattern such as `db/*` encrypts too. */
const ADDRESS = /^(?:\d{1,5}|[a-z\d-]+(?:\.[a-z\d-]+)+(?::\d{1,5})?)$/;
const ADDRESS_NAME = /(?:host|hostname|port|address|addr|server|endpoint)$/i;
const URL_PASSWORD = /:\/\/[^\s/:@]*:([^\s/]+)@/;
const LIKE_JSON = /^\s*[[{]|"\s*:/;
/** A member whose value a template fills in, such as `"password": "${PASSWORD}"`. */
const PLACEHOLDER_MEMBER = /"[^"]*"\s*:\s*("?)(?:\$\{\w+\}|\{\{[\w\s.]+\}\})\1(?=\s*[,}])/g;

export function reviewSecrets(target: Target, goal: Goal, planned: readonly Write[]): PlanFinding[] {
  const { policies, entries: stored, base, canonicalKey } = target;
  const keyOf = canonicalKey ?? ((key: string) => key);
  const writes = canonicalKey ? planned.map(write => ({ ...write, key: keyOf(write.key) })) : planned;
  return RULES.flatMap(rule => [...rule({ goal, policies, stored, writes, keyOf, base })]);
}

/** A secret is emptied or removed, other than by moving it, or by a caller that names its key for removal. */
function* lostSecrets({ goal, policies, writes, keyOf }: Change): Iterable<PlanFinding> {
  if (goal.kind === 'rotate' || goal.kind === 'apply') return;
  const named = new Set([...(('namedRemovals' in goal && goal.namedRemovals) || [])].map(keyOf));
  const keys: string[] = [];
  const isLost = lossTestOf(policies, writes);
  for (const write of writes) {
    const { key, before, after } = write;
    if (named.has(key) || (goal.kind === 'move' && after === undefined)) continue;
    // Most secrets get a new value from their own write, which saves reading all the others.
    const isLostHere = lossTestOf(policies, [write]);
    const lost: string[] = [];
    for (const secret of before?.secrets ?? storedSecretsOf(policies, key, before?.plain ?? before?.value))
      if (isLostHere(secret) && isLost(secret) && lost.push(secret.key) > MAX_LISTED_SECRETS) break;
    keys.push(...(lost.length > 1 && keys.length + lost.length > MAX_LISTED_SECRETS ? [key] : lost));
  }
  if (goal.kind === 'import')
    for (const secret of goal.prunedSecrets ?? []) if (isLost(secret)) keys.push(secret.key);
  const by = goal.kind === 'import' ? 'import' : 'exclusion' in goal ? 'copy' : 'edit';
  if (keys.length > 0) yield { code: 'secret-lost', keys, by };
}

/** Tests that the writes neither give a secret a new value, nor store its text under another encrypted name. */
function lossTestOf(
  policies: readonly PlanPolicy[],
  writes: readonly Write[],
): (secret: StoredSecret) => boolean {
  function* digestsOf(textsOf: (leaf: ValuePart) => string[]): Generator<number> {
    for (const { key, after } of writes)
      for (const leaf of eachLeafOf(key, after?.value))
        if (!isBlankText(leaf.text)) yield* textsOf(leaf).map(digestOf);
  }
  const isOpaque = ({ key, text }: ValuePart) => hasEncryptedPart(policies, key, text);
  let lastMember = '';
  // Ciphertext may stand for a whole JSON object, and so does the object that replaces it.
  function keysFilledBy({ key, span }: ValuePart): string[] {
    if (span === undefined) return [key];
    const parents = parentsOf(key);
    const lastShared = parents.findLastIndex(parent => lastMember.startsWith(`${parent}/`));
    lastMember = key;
    return [key, ...parents.slice(lastShared + 1)];
  }
  let filled: DigestSet;
  let opaque: DigestSet;
  let renamed: DigestSet;
  return ({ key, digest }) => {
    if (digest === undefined) return false;
    filled ??= new DigestSet(digestsOf(keysFilledBy));
    if (filled.has(digestOf(key))) return false;
    opaque ??= new DigestSet(digestsOf(leaf => (isOpaque(leaf) ? [leaf.key] : [])));
    renamed ??= new DigestSet(digestsOf(leaf => (isOpaque(leaf) ? [leaf.text] : [])));
    return !renamed.has(digest) && !parentsOf(key).some(parent => opaque.has(digestOf(parent)));
  };
}

/**
 * The text of a decrypted secret appears in a plain value. If the secret has also left its place for no other encrypted
 * one, it was renamed, and the plan is refused. What may be a coincidence, as with the password `postgres`, causes only
 * a warning.
 */
function* exposedSecrets({ goal, policies, stored, writes, keyOf }: Change): Iterable<PlanFinding> {
  if (goal.kind !== 'edit' || ![...stored.values()].some(isDecrypted)) return;
  const mayBeExposed = exposureTestOf(policies, writes);
  const secretLeavesOf = (key: string, value: string | null | undefined, isWanted = mayBeExposed) =>
    encryptedParts(policies, key, value ?? '').flatMap(part =>
      leavesOf(part.key, part.text, leaf => isWanted(leaf) && !isBlankText(leaf.text)),
    );
  const written = new Map(writes.map(({ key, after }) => [key, after?.value]));
  const secrets = [...stored].flatMap(([name, version]) => {
    const key = keyOf(name);
    const leaves = isDecrypted(version) ? secretLeavesOf(key, version.plain) : [];
    const left = new Set(written.has(key) ? leaves.map(leaf => leaf.key) : []);
    if (left.size > 0)
      for (const kept of secretLeavesOf(key, written.get(key), leaf => left.has(leaf.key)))
        left.delete(kept.key);
    return leaves.map(leaf => ({ ...leaf, hasLeft: left.has(leaf.key) }));
  });
  if (secrets.length === 0) return;
  const texts = [...new Set(secrets.map(({ text }) => text))];
  const revealsAny = (leaf: ValuePart) => texts.some(text => reveals(leaf.text, text));
  const oldLeaves = writes.flatMap(({ key, before }) =>
    plainLeavesOf(policies, key, before?.plain ?? before?.value, revealsAny),
  );
  const oldKeys = new Set(oldLeaves.map(({ key }) => key));
  const newLeaves = writes.flatMap(({ key, after }) =>
    plainLeavesOf(policies, key, after?.value, leaf => oldKeys.has(leaf.key) || revealsAny(leaf)),
  );
  const newKeys = new Set(newLeaves.map(({ key }) => key));
  const oldSecrets = new Map(secrets.map(({ key, text }) => [key, text]));
  const newSecretTexts = new Set(
    writes
      .flatMap(({ key, after }) => secretLeavesOf(key, after?.value))
      .flatMap(({ key, text }) => (oldSecrets.get(key) === text ? [] : text)),
  );
  const copiesOf = (text: string): ValuePart[] => {
    const known = new Set(oldLeaves.flatMap(leaf => (reveals(leaf.text, text) ? leaf.key : [])));
    const added = newLeaves.filter(leaf => reveals(leaf.text, text) && !known.has(leaf.key));
    // A plain value that already had this text may be renamed, as with a section whose user and password are equal.
    return added.length > [...known].filter(name => !newKeys.has(name)).length ? added : [];
  };
  const copies = new Map(texts.map(text => [text, copiesOf(text)]));
  const overwritten = new Set(
    writes
      .flatMap(({ key, before }) =>
        plainLeavesOf(policies, key, before?.plain ?? before?.value, leaf => newKeys.has(leaf.key)),
      )
      .map(({ key }) => key),
  );
  const oldItems = new Set(oldLeaves.map(itemIdOf));
  const reportedTexts = new Set<string>();
  for (const secret of secrets) {
    const { key, text, hasLeft } = secret;
    const added = copies.get(text) ?? [];
    const isRenaming = (copy: ValuePart) =>
      !oldItems.has(itemIdOf(copy)) && !mayBeChance(secret, copy.text, overwritten.has(copy.key));
    const renamed = hasLeft && !newSecretTexts.has(text) ? added.find(isRenaming) : undefined;
    if (renamed !== undefined) yield { code: 'secret-exposed', keys: [key], into: renamed.key };
    else if (hasLeft || text.length >= MIN_SEARCHED_CHARS) {
      // This names each secret and each copy, but not each pair of them.
      for (const copy of reportedTexts.has(text) ? added.slice(0, 1) : added)
        yield { code: 'secret-copied', keys: [key], into: copy.key };
      reportedTexts.add(text);
    }
  }
}

function isDecrypted({ plain, value }: Version): boolean {
  return plain !== undefined && plain !== value;
}

/** A quick test that holds for every secret that a new or changed plain leaf reveals, and for few others. */
function exposureTestOf(
  policies: readonly PlanPolicy[],
  writes: readonly Write[],
): (secret: ValuePart) => boolean {
  const digestOfLeaf = ({ key, text }: ValuePart) => digestOf(`${key}\0${text}`);
  function* oldDigests(): Generator<number> {
    for (const { key, before } of writes)
      for (const leaf of eachPlainLeafOf(policies, key, before?.plain ?? before?.value))
        yield digestOfLeaf(leaf);
  }
  const unchanged = new DigestSet(oldDigests());
  const texts = [''];
  for (const { key, after } of writes)
    for (const leaf of eachPlainLeafOf(policies, key, after?.value))
      if (!unchanged.has(digestOfLeaf(leaf))) texts.push(leaf.text);
  const changed = `${texts.join('\0')}\0`;
  return ({ text }) => changed.includes(`\0${text}\0`) || reveals(changed, text);
}

function reveals(text: string, secret: string): boolean {
  return hasAsValue(text, secret) || (secret.length >= MIN_SEARCHED_CHARS && text.includes(secret));
}

/** Stays the same if a leaf only moves within a list, as when an item before it is removed. */
function itemIdOf({ key, text }: ValuePart): string {
  return `${key.replace(/\/\d+(?=\/|$)/g, '/0')}\0${text}`;
}

/** A renamed secret is the whole text of a new member. A credential also counts in an existing member, or in a URL. */
function mayBeChance(secret: ValuePart, copy: string, memberExisted: boolean): boolean {
  const { key, text } = secret;
  if (COMMON_TEXT.test(text) || (ADDRESS_NAME.test(key) && ADDRESS.test(text))) return true;
  const isCredential = looksSecret(secret) && !WORD.test(text);
  const isWhole = copy === text || (LIKE_JSON.test(copy) && hasAsValue(copy, text));
  return isCredential ? !isWhole && URL_PASSWORD.exec(copy)?.[1] !== text : memberExisted || !isWhole;
}

/** Whether a text is the secret, or has it in quotes, as invalid JSON does. */
function hasAsValue(text: string, secret: string): boolean {
  return text === secret || (text.includes('"') && text.includes(JSON.stringify(secret)));
}

/** Patterns find no members in invalid JSON, so a stray comma would leave all of them plain, even one with a new text. */
function* secretsInInvalidJson({ goal, policies, writes }: Change): Iterable<PlanFinding> {
  if (goal.kind !== 'edit') return;
  for (const { key, before, after } of writes) {
    const text = after?.value ?? '';
    if (before?.plain === undefined || before.plain === before.value) continue;
    const isInvalidJson = LIKE_JSON.test(text) && !isContainer(text);
    if (!isInvalidJson || hasEncryptedPart(policies, key, text)) continue;
    // An INI file or a template starts like JSON too, and may replace the value if it sets none of its secrets.
    const secrets = encryptedParts(policies, key, before.plain);
    const rest = text.replace(PLACEHOLDER_MEMBER, '');
    if (secrets.some(secret => rest.includes(memberNameOf(secret.key.slice(key.length)))))
      yield { code: 'secret-in-invalid-json', keys: [key] };
  }
}

/** The last name of a path that is not the index of a list item. Empty if there is none. */
function memberNameOf(path: string): string {
  return path.split('/').findLast(name => !/^\d+$/.test(name)) ?? '';
}

/** A value that looks like a secret stays plain, although its prefix encrypts others. */
function* plainSecrets({ goal, policies, stored, writes }: Change): Iterable<PlanFinding> {
  if (!policies.some(({ encrypt }) => encrypt !== undefined)) return;
  // Whoever rotates expects that all secrets of the prefix are encrypted afterwards.
  if (goal.kind === 'rotate')
    for (const [key, { value }] of stored) yield* findPlainSecrets(policies, key, value ?? '');
  else for (const { key, after } of writes) yield* findPlainSecrets(policies, key, after?.value ?? '');
}

/**
 * The members of a value that look like secrets, but that its policy does not encrypt. A partial prefix is a layer over
 * others, so there a path also counts if another policy encrypts it.
 */
export function findPlainSecrets(policies: readonly PlanPolicy[], key: string, value: string): PlanFinding[] {
  const around = policies.filter(({ prefix }) => key.startsWith(prefix) || prefix.startsWith(`${key}/`));
  if (!around.some(({ encrypt, partial }) => encrypt !== undefined || partial)) return [];
  return plainLeavesOf(around, key, value, looksSecret).flatMap(leaf => {
    const isEncryptedElsewhere = (path: string) =>
      policies.some(policy => hasEncryptedPart([policy], policy.prefix + path, leaf.text));
    const policy = around.findLast(
      ({ prefix, encrypt, partial }) =>
        leaf.key.startsWith(prefix) &&
        (encrypt !== undefined || (partial && isEncryptedElsewhere(leaf.key.slice(prefix.length)))),
    );
    return policy === undefined ? [] : { code: 'plain-secret', keys: [leaf.key], prefix: policy.prefix };
  });
}

/** The source of a promotion, such as a canary layer, has plain text where the target would have ciphertext. */
function* plainSources({ goal, policies, keyOf, base }: Change): Iterable<PlanFinding> {
  if (goal.kind !== 'promote' || !policies.some(({ encrypt }) => encrypt !== undefined)) return;
  const [from, to] = [keyOf(goal.sourceBase ?? ''), keyOf(base)];
  const keys = [...goal.values]
    .filter(([key, { lease }]) => lease === undefined && !goal.exclusion.covers(key.slice(base.length)))
    .flatMap(([key, { value }]) => encryptedParts(policies, keyOf(key), value ?? ''))
    .filter(({ text }) => !isCiphertext(text) && !isBlankText(text))
    .map(({ key }) => from + key.slice(to.length));
  if (keys.length > 0) yield { code: 'plain-source', keys, prefix: from };
}

/** Ciphertext is stored as it is. An age file does not name its recipients, so only its old key can tell what they are. */
function* foreignCiphertext({ goal, policies, writes, keyOf }: Change): Iterable<PlanFinding> {
  if (goal.kind === 'rotate' || goal.kind === 'apply') return;
  for (const { key, before, after } of writes) {
    const parts = ciphertextsOf(key, after?.value);
    if (parts.length === 0 || isEncryptedAgain(policies, goal, key, after)) continue;
    const known = new Set(
      before?.secrets?.map(({ digest }) => digest) ??
        ciphertextsOf(key, before?.value).map(({ text }) => digestOf(text)),
    );
    for (const part of parts.filter(({ text }) => !known.has(digestOf(text)))) {
      const recipients = recipientsOf(policies, part.key);
      const oldKey = after?.key === undefined ? undefined : keyOf(after.key) + part.key.slice(key.length);
      const old = oldKey === undefined ? [] : recipientsOf(policies, oldKey);
      if (recipients.length === 0 || String(recipients.toSorted()) === String(old.toSorted())) continue;
      const policy = policies.find(other => other.recipients === recipients);
      yield { code: 'foreign-ciphertext', keys: [part.key], prefix: policy?.prefix ?? '' };
    }
  }
}

/** A rotation leaves ciphertext with its old recipients, or makes it unreadable for the identity that rotates it. */
function* incompleteRotation({ goal, stored }: Change): Iterable<PlanFinding> {
  if (goal.kind !== 'rotate') return;
  for (const [key, { plain, value }] of stored)
    if (ciphertextsOf(key, plain ?? value).length > 0) yield { code: 'unrotated-ciphertext', keys: [key] };
  if (goal.unreadable.size > 0) yield { code: 'identity-locked-out', keys: [...goal.unreadable] };
}

/**
 * Whether a copied value must be decrypted, so that it is validated and encrypted for the target's current recipients
 * like any write. Its own recipients may be those of another environment, or may have been replaced since.
 */
export function isEncryptedAgain(
  policies: readonly PlanPolicy[],
  { kind }: Goal,
  key: string,
  after: Version | undefined,
): boolean {
  if (kind !== 'promote' && kind !== 'rollback') return false;
  return (
    after?.key !== undefined &&
    encryptedParts(policies, key, after.value ?? '').some(({ text }) => isCiphertext(text))
  );
}

/** A promotion or a rollback leaves a path alone if the source or the target encrypts a part of one of its values. */
export function isLeftEncrypted(
  { policies, base, canonicalKey }: Target,
  { kind, includesEncrypted, sourceBase = base }: CopyGoal,
  path: string,
  values: readonly (string | null)[],
): boolean {
  if (kind === 'update' || includesEncrypted) return false;
  const keys = [base + path, sourceBase + path].map(key => canonicalKey?.(key) ?? key);
  return keys.some(key => values.some(value => hasEncryptedPart(policies, key, value)));
}

/** With `keepSecrets`, a blank, null or missing value leaves a stored secret alone, also inside a JSON value. */
export function keepStoredSecrets(
  { entries, policies }: Target,
  goal: ImportGoal,
): { readonly goal: ImportGoal; readonly kept: string[] } {
  if (goal.keepSecrets === undefined) return { goal, kept: [] };
  const values = new Map(goal.values);
  const kept = new Set<string>();
  for (const [key, { value: stored, lease, secrets: summary }] of entries) {
    const secrets = lease === undefined ? (summary ?? [...storedSecretsOf(policies, key, stored)]) : [];
    if (stored === null || secrets.length === 0) continue;
    const wanted = values.get(key)?.value ?? '';
    const isBlank = leavesOf(key, wanted).every(({ text }) => isBlankText(text));
    if (isContainer(stored) && isContainer(wanted)) {
      const value = restoreSecretMembers(policies, key, stored, wanted, goal.keepSecrets.parseJson);
      if (value !== wanted) values.set(key, { value });
    } else if (isBlank && !secrets.every(secret => hasNewValue(secret, values))) {
      kept.add(key);
      // A section without settings, as in `auth:`, would hide the secret.
      for (const parent of parentsOf(key))
        if (isBlankText(values.get(parent)?.value ?? 'absent')) kept.add(parent);
    }
  }
  const keeps = (key: string) => kept.has(key) || goal.keeps?.(key) === true;
  return { goal: { ...goal, values, keeps }, kept: [...kept] };
}

/** Whether the goal has a value for a secret, as a key or as a member of a JSON value. */
function hasNewValue({ key }: StoredSecret, values: ReadonlyMap<string, Version>): boolean {
  return [key, ...parentsOf(key)].some(name =>
    leavesOf(name, values.get(name)?.value).some(leaf => leaf.key === key && !isBlankText(leaf.text)),
  );
}

function plainLeavesOf(
  policies: readonly PlanPolicy[],
  key: string,
  value: string | null | undefined,
  isWanted: (leaf: ValuePart) => boolean,
): ValuePart[] {
  const leaves: ValuePart[] = [];
  for (const leaf of eachPlainLeafOf(policies, key, value)) if (isWanted(leaf)) leaves.push(leaf);
  return leaves;
}

/** The leaves of a value that no policy encrypts. */
function* eachPlainLeafOf(
  policies: readonly PlanPolicy[],
  key: string,
  value: string | null | undefined,
): Generator<ValuePart, void> {
  const parts = new Set(encryptedParts(policies, key, value ?? '').map(part => part.key));
  if (parts.has(key)) return;
  for (const leaf of eachLeafOf(key, value))
    if (parts.size === 0 || ![leaf.key, ...parentsOf(leaf.key)].some(name => parts.has(name))) yield leaf;
}
