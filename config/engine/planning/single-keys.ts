/* Plans a write of single keys, which must keep the shape of the document around them. */

import { baseKeyOf } from '../../document/base.ts';
import { isPlaceholder } from '../../document/document.ts';
import { isJsonObject } from '../../document/json-members.ts';
import {
  directoriesOf,
  guessTypeOf,
  isOutline,
  type MemberType,
  outlineKeyOf,
} from '../../document/outline.ts';
import { OutlineIndex } from '../../document/outline-index.ts';
import { parentsOf } from '../../document/paths.ts';
import { plainScalar } from '../../document/plain-scalar.ts';
import { policiesNear } from '../../document/policy-index.ts';
import { startsWithToken } from '../../document/token.ts';
import type { Finding } from '../findings.ts';
import { isArmoured, isSwitch, looksSecret, secretsOf } from '../secrets.ts';
import type { Draft, KeysGoal, Target } from './goals.ts';
import type { Inheritance } from './inheritance.ts';

/** The keys that a target needs for these writes. Call it again with what they hold, since an outline may name more. */
export function keysAround(keys: Iterable<string>, known: Target['entries']): Set<string> {
  const document = new Surroundings(known);
  const around = new Set<string>();
  for (const key of keys) {
    for (const directory of directoriesOf(key)) around.add(baseKeyOf(directory));
    const nested = nestedSpellingOf(key);
    for (const near of [key, nested, ...parentsOf(key), ...directoriesOf(nested).map(outlineKeyOf)])
      around.add(near);
    if (known.has(key)) continue;
    for (const member of [...document.membersBelow(key), ...document.spellingsAlong(key)])
      around.add(document.isSection(member) ? outlineKeyOf(`${member}/`) : member);
  }
  around.delete('');
  return around;
}

/** The request is sent as it is, so an unchanged value is a write too. */
export function planKeys({ entries, policies }: Target, goal: KeysGoal, inherited: Inheritance): Draft {
  const writes = [...goal.values].map(([key, after]) => ({ key, before: entries.get(key), after }));
  const result = new Surroundings([...[...entries].filter(([key]) => !goal.removes?.(key)), ...goal.values]);
  result.inherit(inherited);
  const findings: Finding[] = [];
  for (const { key, before } of writes.filter(write => !isOutline(write.key, write.after.value))) {
    const replaced = before ?? inherited.values.get(key);
    const was = result.typeLostBy(key, replaced?.plain ?? replaced?.value);
    const deletesSecret =
      goal.namedRemovals?.has(key) && [...secretsOf(inherited.policies, key, replaced?.value)].length > 0;
    if (was !== undefined && !goal.typedBySchema?.has(key) && !deletesSecret)
      findings.push({ code: 'retyped', keys: [key], was });
    const original = result.otherSpellingOf(key);
    if (before !== undefined) {
      if (original === nestedSpellingOf(key) && !inherited.values.has(original))
        findings.push({ code: 'second-spelling', keys: [original], later: key });
      continue;
    }
    if (original !== undefined && replaced === undefined)
      findings.push({ code: 'new-spelling', keys: [key], original });
    const members = replaced === undefined ? result.membersBelow(key) : [];
    if (members.some(member => result.values.has(member) || result.isNull(member)))
      findings.push({ code: 'hides-section', keys: [key] });
    const hiddenBy = [...result.parentsOf(key)].findLast(parent => result.hidesKeysBelow(parent));
    const isInDocument = () =>
      directoriesOf(key).some(directory => result.directories.has(directory)) ||
      policiesNear(policies, key).some(({ prefix }) => key.startsWith(prefix));
    if (hiddenBy === undefined || !isInDocument()) continue;
    const source = goal.values.has(hiddenBy) ? undefined : inherited.values.get(hiddenBy)?.key;
    if (source === undefined) findings.push({ code: 'below-value', keys: [key], hiddenBy });
    else findings.push({ code: 'below-inherited', keys: [key], source });
  }
  return { writes, findings };
}

/** The keys and outlines around a write. An outline still lists a member that was removed. */
class Surroundings extends OutlineIndex {
  readonly #membersBySpelling = new Map<string, string[]>();

  constructor(versions: Iterable<readonly [string, { readonly value: string | null }]>) {
    super([...versions].map(([key, { value }]) => [key, value ?? '']));
    for (const key of this.members.keys()) this.#addSpelling(key);
  }

  /** Adds what the layer itself lacks. An inherited object hides no key, since a layer can override its members. */
  inherit({ directories, members, values }: Inheritance): void {
    for (const directory of directories) this.directories.add(directory);
    for (const [key, member] of [...members].filter(([key]) => !this.members.has(key))) {
      this.members.set(key, member);
      this.#addSpelling(key);
    }
    for (const [key, { value, isObject }] of values)
      if (!isObject && !this.values.has(key)) this.values.set(key, value);
  }

  /** Properties can have outlines too, but no parent lists their objects. So a logger may get a parent. */
  isSection(key: string): boolean {
    return this.members.get(key)?.type === 'object';
  }

  isNull(key: string): boolean {
    return this.members.get(key)?.type === 'null';
  }

  membersBelow(key: string): string[] {
    return this.isSection(key) ? [...this.members.keys()].filter(member => member.startsWith(`${key}/`)) : [];
  }

  /** The listed type that a key had with its `stored` text, if its value now is a string. */
  typeLostBy(key: string, stored: string | null | undefined): 'boolean' | 'number' | 'array' | undefined {
    const [listed, text = ''] = [this.members.get(key)?.type, this.values.get(key)];
    if (text === stored || isArmoured(text) || startsWithToken(text)) return undefined;
    if (typeOf(text, listed) !== 'string') return undefined;
    // An outline has one type for all that only YAML can spell, such as `True` and `0x1F`.
    const was = listed === 'yaml' ? typeOf(stored ?? '', listed) : listed;
    if (was !== 'boolean' && was !== 'number' && was !== 'array') return undefined;
    if (typeof stored !== 'string') return was;
    // Ciphertext does not show its type. A password that a file had as digits may have become a word long ago.
    if (isArmoured(stored)) return looksSecret({ key, text }) ? undefined : was;
    // Readers take `off` for a boolean. Any other text, such as `30s` after an emergency, has no type left to lose.
    return typeOf(stored, listed) === 'string' && !isSwitch(stored) ? undefined : was;
  }

  /** The listed members that are spelled like a key, and the sections that are spelled like a start of it. */
  spellingsAlong(key: string): string[] {
    const starts = [...key.matchAll(SEPARATOR)].map(({ index }) => key.slice(0, index));
    const sections = starts.flatMap(start => this.#spelledLike(start)).filter(other => this.isSection(other));
    return [...sections, ...this.#spelledLike(key)];
  }

  /** The key as the document spells it, if that has its value or one of its sections under another name. */
  otherSpellingOf(key: string): string | undefined {
    const others = [nestedSpellingOf(key), ...this.#spelledLike(key)];
    const hasOutline = (name: string) => this.directories.has(`${name}/`);
    const inSections = parentsOf(key).flatMap(parent =>
      (hasOutline(parent) ? [] : this.#spelledLike(parent).filter(hasOutline)).map(
        section => section + key.slice(parent.length),
      ),
    );
    const isStored = (other: string) =>
      this.values.has(other) || (this.isSection(other) && hasOutline(other));
    const stored = others.find(other => other !== key && isStored(other));
    return stored ?? (this.members.has(key) ? undefined : inSections.at(-1));
  }

  /** A plain value that no outline lists keeps the keys below it, as a logger does. So does `{}` outside an exact object. */
  hidesKeysBelow(key: string): boolean {
    const text = this.values.get(key);
    if (text === undefined) return false;
    return this.members.has(key) || (isJsonObject(text) && (!isPlaceholder(text) || this.isExactAt(key)));
  }

  #addSpelling(key: string): void {
    this.#membersBySpelling.set(plainSpellingOf(key), [...this.#spelledLike(key), key]);
  }

  #spelledLike(key: string): string[] {
    return this.#membersBySpelling.get(plainSpellingOf(key)) ?? [];
  }
}

const SEPARATOR = /[./_-]/g;

/** `env` has one variable for the names that differ only by case or in their separators. */
function plainSpellingOf(key: string): string {
  return key.toLowerCase().replace(SEPARATOR, '_');
}

/** An import of properties stores the name `db.host` as `db/host`, and needs no outline for it. */
function nestedSpellingOf(key: string): string {
  const nameStart = key.lastIndexOf('/') + 1;
  return key.slice(0, nameStart) + key.slice(nameStart).replaceAll('.', '/');
}

/** The type that readers give the text of a member which is not listed as a string. */
function typeOf(text: string, listed: MemberType | undefined): MemberType {
  const scalar = listed === 'yaml' ? plainScalar(text) : text;
  return guessTypeOf(typeof scalar === 'string' ? scalar : scalar.text);
}
