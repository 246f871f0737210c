/*
 * A canary reads the source of a promotion as a layer over its target. These rules find the members that readers of
 * the target alone will see differently after the promotion. Copying keys cannot avoid that, so it causes a warning.
 */
import { directoryOutlinedBy } from '../../document/outline.ts';
import { OutlineChange } from '../../document/outline-changes.ts';
import { OutlineIndex } from '../../document/outline-index.ts';
import { parentsOf, rootKeyOf } from '../../document/paths.ts';
import { type ConfigNode, Literal, unlessTooComplex } from '../../document/tree.ts';
import { layerOf, READERS, type ReadOptions, read } from '../read.ts';
import { type Member, membersOf } from '../read-member.ts';
import { overriddenProperties } from '../reading/property-names.ts';
import { digestOf } from '../secret-summary.ts';
import { isBlankText, isContainer } from '../secrets.ts';
import { type Change, nullsOf, type ResolvedChange } from './merge-outlines.ts';
import type { PlanFinding } from './warnings.ts';

type Texts = ReadonlyMap<string, string>;

export function reviewPromotion(change: Change, { writes, hidden }: ResolvedChange): PlanFinding[] {
  const { base, keeps } = change;
  const prefix = base.endsWith('/') ? base : `${base}/`;
  const contested = contestedPaths(prefix, change, writes);
  const [current, goal] = partsNear(contested, change);
  const result = new Map<string, string>(current);
  for (const [key, text] of writes)
    if (text === null) result.delete(key);
    else result.set(key, text);
  const [promoted] = partsNear(contested, { ...change, current: result });
  const findings: PlanFinding[] = [
    { code: 'lower-layers-uncovered', keys: uncoveredKeys(current, promoted) },
  ];
  // A hidden key has its own warning, and would be a difference too.
  if (hidden.length === 0) {
    const abbreviate = abbreviatorOf([current, goal, promoted]);
    const differing = unlessTooComplex(() =>
      differingMembers(
        documentOf(prefix, [current, goal].map(abbreviate), READERS.render),
        documentOf(prefix, [abbreviate(promoted)], READERS.render),
        keeps,
      ),
    );
    findings.push(
      { code: 'unlike-source', keys: [...new Set(differing)] },
      {
        code: 'stale-properties',
        keys: unlessTooComplex(() => staleProperties(prefix, change, writes)) ?? [],
      },
    );
  }
  return findings.filter(({ keys }) => keys.length > 0);
}

/**
 * The paths at which a layer and a copy can have different effects. Documents take far more memory than their keys, so
 * they are built only there, and not where a member is new or one value simply replaces another.
 */
function contestedPaths(prefix: string, change: Change, writes: ResolvedChange['writes']): string[] {
  const [paths, newlyExact] = [new Set<string>(), new Set<string>()];
  for (const [key, after] of writes) {
    const before = change.current.get(key) ?? null;
    const outline = OutlineChange.of(key, { before, after });
    if (outline === undefined) paths.add(key);
    for (const member of outline?.memberKeys ?? []) paths.add(member);
    // An outline that comes or goes affects all members of its object.
    if (outline !== undefined && outline.directory !== prefix && (before === null || after === null))
      (after === null ? paths : newlyExact).add(rootKeyOf(outline.directory));
  }
  const [current, goal] = [new OutlineIndex(change.current), new OutlineIndex(change.goal)];
  const hasSlashedName = (key: string) =>
    [key, ...parentsOf(key)].some(path => goal.members.get(path)?.name.includes('/'));
  const isCopied = (key: string) =>
    goal.values.has(key) &&
    (writes.has(key) ? writes : change.current).get(key) === goal.values.get(key) &&
    !hasSlashedName(key);
  // Such a value gets its name and type from the source, both in a layer and in a copy.
  const isReplaced = (key: string) => isCopied(key) && goal.isExactAt(key) && !current.members.has(key);
  const survivors = [...change.current.keys()]
    .filter(key => !isReplaced(key) && [key, ...parentsOf(key)].some(path => newlyExact.has(path)))
    .map(key => rootKeyOf(directoryOutlinedBy(key) ?? key));
  const objects = new Set<string>();
  for (const key of change.current.keys())
    for (const parent of parentsOf(key)) if (paths.has(parent)) objects.add(parent);
  const isValue = (key: string) =>
    key.startsWith(prefix) &&
    (current.values.has(key) || (current.members.get(key)?.type ?? 'object') !== 'object');
  const changed = [...paths, ...newlyExact].filter(key => {
    if (objects.has(key) || parentsOf(key).some(isValue)) return true;
    if (current.isExactAt(key) && !goal.isExactAt(key)) return true;
    if (!current.values.has(key) && !current.members.has(key)) return false;
    const [old, next] = [current.members.get(key), goal.members.get(key)];
    const isListedAlike = old?.type === next?.type && old?.name === next?.name;
    return !(isListedAlike ? isCopied(key) : isReplaced(key));
  });
  return [...survivors, ...changed];
}

/** Tests whether a path is one of these, or lies above or below one. */
function overlapTestOf(paths: Iterable<string>): (path: string) => boolean {
  const own = new Set(paths);
  const above = new Set<string>();
  for (const path of own) for (const parent of parentsOf(path)) above.add(parent);
  return path => own.has(path) || above.has(path) || parentsOf(path).some(parent => own.has(parent));
}

/** The target and the source, with only the keys and outlines that overlap these keys. `pathOf` spells the keys. */
function partsNear(
  keys: readonly string[],
  { current, goal }: Change,
  pathOf = (key: string) => key,
): [Texts, Texts] {
  const overlaps = overlapTestOf(keys.map(pathOf));
  const partOf = (texts: Texts) => {
    const part = new Map<string, string>();
    for (const [key, text] of keys.length === 0 ? [] : texts)
      if (overlaps(pathOf(rootKeyOf(directoryOutlinedBy(key) ?? key)))) part.set(key, text);
    return part;
  };
  return [partOf(current), partOf(goal)];
}

/** A path that is the same for all spellings of a property, and for all items of a list. */
function propertyPathOf(key: string): string {
  const [name = ''] = key.split(/\[\d+\]/, 1);
  const names = name
    .toLowerCase()
    .replace(/[-_]/g, '')
    .split(/[/.[\]]/);
  return ['', ...names.filter(part => part !== '')].join('/');
}

/** A value or a null replaces what lower layers have at its path. An object that takes its place is merged with that. */
function uncoveredKeys(current: Texts, promoted: Texts): string[] {
  const [before, after] = [new OutlineIndex(current), new OutlineIndex(promoted)];
  const nulls = nullsOf(after);
  const ended = [...before.values.keys(), ...nullsOf(before)].filter(
    key => !after.values.has(key) && !nulls.has(key),
  );
  if (ended.length === 0) return [];
  const objects = new Set([...promoted.keys()].flatMap(key => [...after.parentsOf(key)]));
  return ended.filter(key => objects.has(key));
}

/** A JSON value without keys above or below it is compared as a whole, so a short one can stand for it. */
function abbreviatorOf(parts: readonly Texts[]): (texts: Texts) => Texts {
  const merged = new Set<string>();
  for (const key of parts.flatMap(texts => [...texts.keys()]))
    for (const parent of parentsOf(key))
      if (parts.some(texts => texts.has(parent))) merged.add(parent).add(key);
  const abbreviate = (key: string, text: string): string => {
    if (merged.has(key) || directoryOutlinedBy(key) !== undefined || isBlankText(text) || !isContainer(text))
      return text;
    return text.trimStart().startsWith('[') ? `[${digestOf(text)}]` : `{"digest":${digestOf(text)}}`;
  };
  return texts => new Map([...texts].map(([key, text]) => [key, abbreviate(key, text)]));
}

function documentOf(prefix: string, layers: readonly Texts[], options: ReadOptions): Member {
  const entriesOf = (texts: Texts) =>
    [...texts].flatMap(([key, value]) => (key.startsWith(prefix) ? { key, value } : []));
  return read(
    layers.map(texts => layerOf(prefix, entriesOf(texts))),
    options,
  ).document();
}

/** The keys of the values whose names or types differ, other than at a path that the promotion leaves alone. */
function differingMembers(
  tried: Member | undefined,
  promoted: Member | undefined,
  keeps: Change['keeps'],
): string[] {
  const keys = [tried, promoted].flatMap(member => member?.source?.key ?? []);
  if (keys.some(keeps)) return [];
  const isValue = (member?: Member) => member?.value !== undefined && !(member.value instanceof Map);
  if (isValue(tried) && isValue(promoted) && isSameValue(tried?.value, promoted?.value)) return [];
  const [triedMembers, promotedMembers] = [membersOf(tried), membersOf(promoted)];
  const names = [...new Set([...triedMembers.keys(), ...promotedMembers.keys()])];
  const areObjects = [tried, promoted].every(member => member !== undefined && !isValue(member));
  if (names.length === 0) return areObjects ? [] : keys;
  return names.flatMap(name => differingMembers(triedMembers.get(name), promotedMembers.get(name), keeps));
}

function isSameValue(a: ConfigNode | undefined, b: ConfigNode | undefined): boolean {
  const spell = (node: ConfigNode | undefined) =>
    JSON.stringify(node, (_name, part) => (part instanceof Map ? [...part] : part));
  return a instanceof Literal && b instanceof Literal ? a.text === b.text : a === b || spell(a) === spell(b);
}

/**
 * The keys of the target that the source overrides by their property names, and so does not replace: the tail of a
 * longer list, or another spelling of a name.
 */
function staleProperties(prefix: string, change: Change, writes: ResolvedChange['writes']): string[] {
  const { keeps } = change;
  const mayBeStale = (key: string) => !change.goal.has(key) && !writes.has(key) && !keeps(key);
  const staying = memberKeysOf(change.current).filter(key => key.startsWith(prefix) && mayBeStale(key));
  const candidates = overlappingProperties(staying, memberKeysOf(change.goal));
  const [current, goal] = partsNear(candidates, change, propertyPathOf);
  const copied = new Map([...goal].filter(([key]) => !keeps(key)));
  const overridden = overriddenProperties(documentOf(prefix, [current, copied], READERS.properties));
  return [...new Set(overridden.map(({ source }) => source.key))].filter(mayBeStale);
}

/** The keys of the values, and of the nulls that outlines list. */
function memberKeysOf(texts: Texts): string[] {
  const index = new OutlineIndex(texts);
  return [...index.values.keys(), ...nullsOf(index)];
}

/** Those of `keys` whose properties overlap those of `others`. Only the shorter list is indexed. */
function overlappingProperties(keys: readonly string[], others: readonly string[]): string[] {
  const near = others.length > keys.length ? overlappingProperties(others, keys) : others;
  const overlaps = overlapTestOf(near.map(propertyPathOf));
  return keys.filter(key => overlaps(propertyPathOf(key)));
}
