/*
 * A canary reads the source of a promotion as a layer over its target. These rules find the members that readers of
 * the target alone will see differently after the promotion. Copying keys cannot avoid that, so it causes a warning.
 */
import { outlineKeyOf } from '../document/outline.ts';
import { OutlineIndex } from '../document/outline-index.ts';
import { type ConfigNode, Literal, unlessTooComplex } from '../document/tree.ts';
import { OutlineChange } from './outline-changes.ts';
import type { PlanFinding } from './plan-findings.ts';
import { layerOf, READERS, type ReadOptions, read } from './read.ts';
import { type Member, membersOf } from './read-member.ts';
import { overriddenProperties } from './read-properties.ts';
import { type Change, nullsOf, type ResolvedChange } from './resolve-change.ts';

type Texts = ReadonlyMap<string, string>;

export function reviewPromotion(change: Change, { writes, hidden }: ResolvedChange): PlanFinding[] {
  const { base, keeps } = change;
  const prefix = base.endsWith('/') ? base : `${base}/`;
  const changedKeys = [...writes].flatMap(([key, after]) => [
    key,
    ...(OutlineChange.of(key, { before: change.current.get(key) ?? null, after })?.memberKeys ?? []),
  ]);
  const [current, goal] = partsNear(prefix, changedKeys, change);
  const promoted = new Map(current);
  for (const [key, text] of writes)
    if (text === null) promoted.delete(key);
    else promoted.set(key, text);
  const findings: PlanFinding[] = [
    { code: 'lower-layers-uncovered', keys: uncoveredKeys(current, promoted) },
  ];
  // A hidden key has its own warning, and would be a difference too.
  if (hidden.length === 0) {
    const differing = unlessTooComplex(() =>
      differingMembers(
        documentOf(prefix, [current, goal], READERS.render),
        documentOf(prefix, [promoted], READERS.render),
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

/** The target and the source, without the top-level members that cannot affect `keys`. A whole prefix may be large. */
function partsNear(prefix: string, keys: readonly string[], { current, goal }: Change): [Texts, Texts] {
  const names = new Set([outlineKeyOf(prefix), ...keys].map(key => firstNameOf(prefix, key)));
  const isNear = ([key]: [string, string]) => !key.startsWith(prefix) || names.has(firstNameOf(prefix, key));
  return [new Map([...current].filter(isNear)), new Map([...goal].filter(isNear))];
}

/** The start of a path, which is the same for all spellings of a property. */
function firstNameOf(prefix: string, key: string): string {
  const [name = ''] = key.slice(prefix.length).split(/[/.[]/, 1);
  return name.toLowerCase().replace(/[-_]/g, '');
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
  const copiedNames = new Set([...change.goal.keys()].map(key => firstNameOf(prefix, key)));
  const mayBeStale = (key: string) =>
    !change.goal.has(key) && !writes.has(key) && copiedNames.has(firstNameOf(prefix, key)) && !keeps(key);
  const [current, goal] = partsNear(prefix, [...change.current.keys()].filter(mayBeStale), change);
  const copied = new Map([...goal].filter(([key]) => !keeps(key)));
  const overridden = overriddenProperties(documentOf(prefix, [current, copied], READERS.properties));
  return [...new Set(overridden.map(({ source }) => source.key))].filter(mayBeStale);
}
