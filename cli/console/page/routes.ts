import { keyFromBytes, keyToBytes } from '../../../src/wire/binary-key.ts';
import type { Target } from '../api.ts';

/** The tabs that only a prefix has. */
const PREFIX_TABS = ['document', 'compare', 'policy'] as const;

export type Tab = 'value' | 'history' | (typeof PREFIX_TABS)[number];

/** What a prefix at `rev` is compared with. A revision of 0 stands for the present. */
export interface Baseline {
  readonly rev: number;
  readonly base: string;
  readonly baseRev: number;
}

/** What the page shows. It is kept in the URL's fragment, so links, reloads and the back button work. */
export type Route =
  | { readonly view: 'home' | 'cluster' }
  | { readonly view: 'new'; readonly prefix: string }
  | { readonly view: Tab; readonly target: Target; readonly baseline: Baseline | undefined };

const ROUTE_PATTERN =
  /^#(key|prefix)=([^&]*)(?:&(\w+))?(?:&rev=(\d{1,15})&base=([^&]*)&baseRev=(\d{1,15}))?$/;

export function parseRoute(fragment: string): Route {
  const [, kind, encoded = '', view, rev, base, baseRev] = ROUTE_PATTERN.exec(fragment) ?? [];
  if (kind === undefined) return { view: fragment === '#cluster' ? 'cluster' : 'home' };
  const path = decodePath(encoded);
  if (view === 'new') return { view, prefix: path };
  const isPrefix = kind === 'prefix';
  const tabs: readonly Tab[] = isPrefix ? ['history', ...PREFIX_TABS] : ['history'];
  const baseline =
    base === undefined ? undefined : { rev: Number(rev), base: decodePath(base), baseRev: Number(baseRev) };
  return { view: tabs.find(tab => tab === view) ?? 'value', target: { path, isPrefix }, baseline };
}

export function linkTo({ path, isPrefix }: Target, view: Tab | 'new' = 'value'): string {
  return `#${isPrefix ? 'prefix' : 'key'}=${encodePath(path)}${view === 'value' ? '' : `&${view}`}`;
}

export function linkToComparison(prefix: string, { rev, base, baseRev }: Baseline): string {
  const tab = linkTo({ path: prefix, isPrefix: true }, 'compare');
  return `${tab}&rev=${rev}&base=${encodePath(base)}&baseRev=${baseRev}`;
}

/** `encodeURIComponent` and its inverse would reject a binary key. */
function encodePath(path: string): string {
  return String.fromCharCode(...keyToBytes(path)).replace(
    /[^\w/.~-]/g,
    byte => `%${byte.charCodeAt(0).toString(16).padStart(2, '0')}`,
  );
}

function decodePath(encoded: string): string {
  const bytes = encoded.replace(/%([\da-f]{2})/gi, (_, hex) => String.fromCharCode(Number.parseInt(hex, 16)));
  return keyFromBytes(Uint8Array.from(bytes, byte => byte.charCodeAt(0)));
}
