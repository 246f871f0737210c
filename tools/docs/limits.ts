/** The limits reference: the values that src/wire/limits.ts exports, described by its comments. */
import { readFileSync } from 'node:fs';
import * as limits from '../../src/wire/limits.ts';
import { table } from './markdown.ts';

const SOURCES = ['src/wire/request-limits.ts', 'src/wire/limits.ts'];

/** The units of each suffix, largest first. A value is shown in the first unit that divides it. */
const UNITS: Readonly<Record<string, Readonly<Record<string, number>>>> = {
  BYTES: { ' MiB': 1_048_576, ' KiB': 1_024, ' bytes': 1 },
  MS: { ' min': 60_000, ' s': 1_000, ' ms': 1 },
  SECONDS: { ' s': 1 },
  DAYS: { ' days': 1 },
  RATIO: { '%': 0.01 },
};

/** A constant, or a member of an object, with the doc comment that precedes it. */
const DEFINITION = /^ *(?:\/\*\*((?:(?!\*\/)[\s\S])*)\*\/\s+)?(?:export const (\w+) =|(\w+):)/gm;

function formatValue(name: string, value: number): string {
  const units = Object.entries(UNITS[name.slice(name.lastIndexOf('_') + 1)] ?? { '': 1 });
  const [unit, size] = units.find(([, size]) => value % size === 0) ?? (units.at(-1) as [string, number]);
  return `${(value / size).toLocaleString('en-US')}${unit}`;
}

function* rowsOf(section: string): Generator<string[]> {
  const exported: Readonly<Record<string, unknown>> = limits;
  let constant = '';
  for (const [, comment, declared, member] of section.matchAll(DEFINITION)) {
    constant = declared ?? constant;
    const name = member === undefined ? constant : `${constant}.${member}`;
    const value = member === undefined ? exported[constant] : Object(exported[constant])[member];
    if (typeof value !== 'number') continue;
    if (comment === undefined)
      throw new Error(`${name} needs a doc comment, which describes it in the reference`);
    if (comment.includes('@internal')) continue;
    const [firstSentence = ''] = comment
      .replace(/\n *\*/g, '')
      .trim()
      .split(/\.(?: |$)/);
    yield [firstSentence, formatValue(name, value)];
  }
}

/** The heading, introduction and table of a section, or nothing if all its values are internal. */
function blocksOf(section: string): string[] {
  const rows = [...rowsOf(section)];
  if (rows.length === 0) return [];
  return [...section.slice(0, section.indexOf('\n\n')).split('\n// '), table(['what', 'value'], rows)];
}

export function limitsPage(): string[] {
  const source = SOURCES.map(file => readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8')).join(
    '',
  );
  const sections = source.split(/^\/\/ (?=## )/m).slice(1);
  return [
    '# Limits and timings',
    'These limits of a node are fixed, and [limits.ts](../../src/wire/limits.ts) also has its internal timings. [Server flags](server-flags.md) and [quotas](../guides/security.md#quotas-and-rate-limits) set the limits that you can change. [Memory](../design/memory.md), [leases](../design/cluster-lifecycle.md#leases), [schemas](schemas.md#limits), [HTTP/2](../design/http2.md), [`apply`](apply.md#concurrent-and-interrupted-runs) and the [client](../guides/client-library.md#connections-and-failover) have further limits on their own pages.',
    ...sections.flatMap(blocksOf),
  ];
}
