/*
 * A layer names its base in one key. So the base changes in the same revision as the values, and whatever watches,
 * caches or copies the layer has it too.
 *
 *     /shop/production/.base.raftline-outline   {"base":{"name":"../common/","type":"string"}}
 *
 * The key has the form of an outline, so listings, documents and schemas leave it out. The path is relative, like that
 * of a symbolic link, and stays right in a namespace, a mirror or a moved tree. `{}` says that a base was dropped.
 */

import { directoriesOf, EMPTY_OUTLINE, formatOutline, OUTLINE_NAME, parseOutline } from './outline.ts';

const BASE_NAME = `.base${OUTLINE_NAME}`;

/** Finds the stored text of a key. */
export type TextLookup = (key: string) => string | null | undefined;

export function baseKeyOf(layer: string): string {
  return layer + BASE_NAME;
}

export function layerOfBaseKey(key: string): string | undefined {
  return key === BASE_NAME || key.endsWith(`/${BASE_NAME}`) ? key.slice(0, -BASE_NAME.length) : undefined;
}

export function isBaseKey(key: string): boolean {
  return layerOfBaseKey(key) !== undefined;
}

/** The text of a layer's base key. Both prefixes end in a slash. */
export function formatBase(layer: string, base: string | undefined): string {
  if (base === undefined) return EMPTY_OUTLINE;
  const [from, to] = [namesOf(layer), namesOf(base)];
  let shared = 0;
  while (shared < from.length && from[shared] === to[shared]) shared++;
  const name = prefixOf([...from.slice(shared).map(() => '..'), ...to.slice(shared)]);
  return formatOutline(new Map([['base', { name, type: 'string' }]]));
}

/** The prefix that the text of a layer's base key names. A path that leaves a namespace keeps a leading `../`. */
export function parseBase(layer: string, text: string | null | undefined): string | undefined {
  const path = parseOutline(text)?.get('base')?.name;
  if (path === undefined) return undefined;
  const [names, steps] = [namesOf(layer), path.split('/')];
  for (; steps[0] === '..' && names.length > 0; steps.shift()) names.pop();
  return prefixOf(names) + steps.join('/');
}

/**
 * A layer over its bases, lowest first, followed by the known layers `above` it. A cycle ends where it would repeat.
 */
export function chainOf(layer: string, textOf: TextLookup, above: readonly string[] = []): string[] {
  const chain = [...above];
  let next: string | undefined = layer;
  while (next !== undefined && !chain.includes(next)) {
    chain.unshift(next);
    next = parseBase(next, textOf(baseKeyOf(next)));
  }
  return chain;
}

/** The innermost directory around a key that has a base key. */
export function layerAround(key: string, textOf: TextLookup): string | undefined {
  return directoriesOf(key).findLast(directory => typeof textOf(baseKeyOf(directory)) === 'string');
}

/**
 * The value for the copy of a base key. It points to the copy of the base, or to the original if the base is not
 * copied. Undefined if the layer is copied onto one of its own bases, which would create a cycle.
 */
export function copyBaseKey(
  key: string,
  text: string,
  copyOf: (key: string) => string | undefined,
  textOf: TextLookup = () => undefined,
): string | undefined {
  const copyOfLayer = (prefix: string) => layerOfBaseKey(copyOf(baseKeyOf(prefix)) ?? '');
  const layer = layerOfBaseKey(key);
  if (layer === undefined) return text;
  const [base, copy] = [parseBase(layer, text), copyOfLayer(layer)];
  if (base === undefined || copy === undefined) return text;
  return chainOf(base, textOf).includes(copy) ? undefined : formatBase(copy, copyOfLayer(base) ?? base);
}

function namesOf(prefix: string): string[] {
  return prefix.split('/').slice(0, -1);
}

function prefixOf(names: readonly string[]): string {
  return names.map(name => `${name}/`).join('');
}
