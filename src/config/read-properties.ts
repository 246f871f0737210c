/*
 * The document as the properties that Spring binds. Spring merges its sources by property name, and several paths have
 * the same name, such as `server.port` and `server: {port}`. So a later layer also overrides by name here.
 */
import { type ConfigNode, DocumentError, Literal } from '../document/tree.ts';
import { type Member, membersOf } from './read-member.ts';
import type { StoredValue } from './read-place.ts';

export interface Property {
  readonly name: string;
  readonly value: string;
  readonly source: StoredValue;
}

/** Spring drops all other characters from the key of a map, unless it is in brackets. */
const PLAIN_NAME = /^[\w.-]+$/;
/** A name that is written as Spring spells it already: `hosts[0]`, `routes[/api/**]` or `[/admin]`. */
const INDEXED_NAME = /^[\w.-]*(?:\[[^\]]*\][\w.-]*)+$/;
/** Brackets, or the text between dots and brackets. */
const ELEMENT = /\[[^\]]*\]|[^.[]+/g;
const LIST_INDEX = /^\[\d+\]$/;

/** Throws a `DocumentError` if two members of one layer get the same name, as `a.b` and `a: {b: …}` do. */
export function propertiesOf(document: Member): Property[] {
  return overrideByName(listProperties(document));
}

/** The properties that a later layer overrides by name, from another path. */
export function overriddenProperties(document: Member): Property[] {
  const all = listProperties(document);
  const winners = new Map(overrideByName(all).map(({ name, source }) => [name, source]));
  return all.filter(({ name, source }) => winners.get(name) !== source);
}

function listProperties(document: Member): Property[] {
  const all: Property[] = [];
  for (const [name, member] of membersOf(document)) addProperties(all, [name], member);
  return all;
}

function overrideByName(all: readonly Property[]): Property[] {
  const parsed = all.map(parse);
  const lastById = new Map<string, Property>();
  /** For each name, the last layer that has it as a value, and the last that has its item 0. */
  const [valueLayers, listLayers] = [new Map<string, number>(), new Map<string, number>()];
  const seen = new Set<string>();
  for (const { property, layer, id, lists } of parsed.toSorted((a, b) => a.layer - b.layer)) {
    if (seen.has(`${layer} ${property.name}`))
      throw new DocumentError('is the property name of two values; remove or rename one', property.name);
    seen.add(`${layer} ${property.name}`);
    lastById.set(id, property);
    valueLayers.set(id, layer);
    for (const list of lists) if (list.isFirstItem) listLayers.set(list.id, layer);
  }
  const properties = new Map<string, Property>();
  for (const { property, layer, id, lists } of parsed) {
    const isLater = (other: number | undefined) => other !== undefined && other > layer;
    // Spring takes a whole list from one source, where it is either items or one text with commas.
    const isInReplacedList = lists.some(
      list => isLater(listLayers.get(list.id)) || isLater(valueLayers.get(list.id)),
    );
    if (isInReplacedList || isLater(listLayers.get(id))) continue;
    // Another spelling stays, with the later value: as the key of a map, `maxSize` is not `max-size`.
    const winner = isLater(valueLayers.get(id)) ? (lastById.get(id) as Property) : property;
    properties.set(property.name, { ...winner, name: property.name });
  }
  return [...properties.values()];
}

/** As in Spring, a null and an empty list are an empty value, and an empty object has no property. */
function addProperties(properties: Property[], path: readonly (string | number)[], member: Member): void {
  const { value, source } = member;
  if (Array.isArray(value) && value.length > 0)
    for (const [index, item] of value.entries())
      addProperties(properties, [...path, index], { value: item, source });
  else if (value !== undefined && !(value instanceof Map))
    properties.push({ name: nameOf(path), value: textOf(value), source: source as StoredValue });
  for (const [name, child] of membersOf(member)) addProperties(properties, [...path, name], child);
}

/** An unquoted `yes` or date of YAML is a string in JSON, and must not keep those quotes. */
function textOf(node: ConfigNode): string {
  if (node instanceof Literal) return node.text.startsWith('"') ? node.spelling : node.text;
  return typeof node === 'string' ? node : '';
}

function nameOf(path: readonly (string | number)[]): string {
  let name = '';
  for (let start = 0; start < path.length; ) {
    const end = endOfBrackets(path, start);
    const step = end === start ? path[start] : restoreDots(path.slice(start, end + 1).join('/'));
    name += start === 0 ? step : suffixOf(step as string | number);
    start = end + 1;
  }
  return name;
}

/** The slashes in `routes[/api/**]` have split it into several names. Returns the index of the last. */
function endOfBrackets(path: readonly (string | number)[], start: number): number {
  for (let end = start, text = ''; typeof path[end] === 'string'; end += 1) {
    text += path[end];
    if (text.lastIndexOf('[') <= text.lastIndexOf(']')) return end;
  }
  return start;
}

/**
 * The import of a properties file stores each dot as a slash, even in brackets. Words are taken to have been separated
 * by dots, as in `properties[hibernate.format_sql]`. Anything else keeps its slashes, such as `routes[/api/**]`.
 */
export function restoreDots(name: string): string {
  return name.replace(/(?<=[^/])\[[\w$-]+(?:\/[\w$-]+)+\]/g, brackets => brackets.replaceAll('/', '.'));
}

function suffixOf(step: string | number): string {
  if (typeof step === 'number') return `[${step}]`;
  if (/^\[.*\]$/.test(step)) return step;
  if (INDEXED_NAME.test(step)) return step.startsWith('[') ? step : `.${step}`;
  return PLAIN_NAME.test(step) ? `.${step}` : `[${step}]`;
}

interface ParsedProperty {
  readonly property: Property;
  readonly layer: number;
  /** The same for all spellings of a name. Outside brackets, Spring ignores case, dashes and underscores. */
  readonly id: string;
  /** The lists that the property is in. */
  readonly lists: readonly { readonly id: string; readonly isFirstItem: boolean }[];
}

function parse(property: Property): ParsedProperty {
  let id = '';
  const lists: ParsedProperty['lists'][number][] = [];
  for (const [element] of property.name.matchAll(ELEMENT)) {
    if (LIST_INDEX.test(element)) lists.push({ id, isFirstItem: element === '[0]' });
    id += element.startsWith('[') ? element : `[${element.toLowerCase().replace(/[-_]/g, '')}]`;
  }
  return { property, layer: property.source.layer.index, id, lists };
}
