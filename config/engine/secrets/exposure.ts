/* A precaution against an edit that stores a decrypted secret as plain text. It finds only literal copies. */
import type { ValuePart } from '../../document/encrypted.ts';
import type { Change } from '../planning/change.ts';
import type { Version } from '../planning/goals.ts';
import { isBlankText, type Leaf, looksSecret, markedLeavesOf } from '../secrets.ts';
import { isInvalidJson, LIKE_JSON, placeOf } from './replacements.ts';
import type { SecretFinding } from './warnings.ts';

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

/**
 * Finds the text of a decrypted secret in a plain value. If the secret is also no longer encrypted anywhere, it was
 * renamed out of its pattern, and the plan is refused. A possible coincidence, as with the password `postgres`, causes
 * only a warning.
 */
export function* exposedSecrets(change: Change): Iterable<SecretFinding> {
  const secretsByText = decryptedSecretsOf(change);
  if (secretsByText.size === 0) return;
  const { before, after, added, removed } = diffMembers(change);
  const movedTexts = new Set(added.filter(isEncryptedText).map(({ text }) => text));
  const oldItems = new Set([...before.values()].filter(isPlain).map(itemIdOf));
  const hasLeft = ({ key }: Leaf) => before.has(key) && !isEncryptedText(after.get(key));
  for (const [text, secrets] of secretsByText) {
    const isCopy = (leaf: Leaf | undefined) =>
      leaf !== undefined && isPlain(leaf) && reveals(leaf.text, text);
    const copies = added.filter(leaf => isCopy(leaf) && !isCopy(before.get(leaf.key)));
    // No new copy: a plain value with this text was only renamed, such as a user name that equals the password.
    if (copies.length <= removed.filter(leaf => isCopy(leaf) && !isPlain(after.get(leaf.key))).length)
      continue;
    const copied: string[] = [];
    for (const secret of secrets) {
      const isRenaming = (copy: Leaf) =>
        !oldItems.has(itemIdOf(copy)) && !mayBeChance(secret, copy.text, isPlain(before.get(copy.key)));
      const renamed = hasLeft(secret) && !movedTexts.has(text) ? copies.find(isRenaming) : undefined;
      if (renamed !== undefined && secret.key.startsWith(`${renamed.key}/`) && isInvalidJson(renamed.text))
        yield { code: 'secret-in-invalid-json', keys: [renamed.key] };
      else if (renamed !== undefined) yield { code: 'secret-exposed', keys: [secret.key], into: renamed.key };
      else if (hasLeft(secret) || text.length >= MIN_SEARCHED_CHARS) copied.push(secret.key);
    }
    yield { code: 'secret-copied', keys: copied, into: copies.map(({ key }) => key) };
  }
}

function decryptedSecretsOf({ policies, stored, keyOf }: Change): Map<string, Leaf[]> {
  const byText = new Map<string, Leaf[]>();
  for (const [key, version] of stored)
    for (const leaf of isDecrypted(version) ? markedLeavesOf(policies, keyOf(key), version.plain) : []) {
      if (!isEncryptedText(leaf)) continue;
      if (!byText.has(leaf.text)) byText.set(leaf.text, []);
      byText.get(leaf.text)?.push(leaf);
    }
  return byText;
}

/** The leaves of the written keys. One whose text changes is both added and removed. */
interface MemberDiff {
  readonly before: ReadonlyMap<string, Leaf>;
  readonly after: ReadonlyMap<string, Leaf>;
  readonly added: readonly Leaf[];
  readonly removed: readonly Leaf[];
}

function diffMembers({ policies, writes }: Change): MemberDiff {
  const old = writes.flatMap(({ key, before }) => [
    ...markedLeavesOf(policies, key, before?.plain ?? before?.value),
  ]);
  const next = writes.flatMap(({ key, after }) => [...markedLeavesOf(policies, key, after?.value)]);
  const before = new Map(old.map(leaf => [leaf.key, leaf]));
  const after = new Map(next.map(leaf => [leaf.key, leaf]));
  const differs = (leaf: Leaf, other?: Leaf) =>
    leaf.text !== other?.text || leaf.isEncrypted !== other.isEncrypted;
  const added = next.filter(leaf => differs(leaf, before.get(leaf.key)));
  const removed = old.filter(leaf => differs(leaf, after.get(leaf.key)));
  return { before, after, added, removed };
}

function isPlain(leaf: Leaf | undefined): boolean {
  return leaf?.isEncrypted === false;
}

function isEncryptedText(leaf: Leaf | undefined): boolean {
  return leaf?.isEncrypted === true && !isBlankText(leaf.text);
}

function isDecrypted({ plain, value }: Version): boolean {
  return plain !== undefined && plain !== value;
}

function reveals(text: string, secret: string): boolean {
  return hasAsValue(text, secret) || (secret.length >= MIN_SEARCHED_CHARS && text.includes(secret));
}

function itemIdOf(leaf: ValuePart): string {
  return `${placeOf(leaf)}\0${leaf.text}`;
}

/**
 * Whether a match may be a coincidence. It is not if the secret is the whole value of a new member, or if a credential
 * is the whole value of any member or the password of a URL.
 */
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
