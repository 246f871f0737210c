import { keyFromBytes, keyToBytes } from '../../../src/wire/binary-key.ts';
import type { Target } from '../api.ts';

/** What the page shows. It is kept in the URL's fragment, so links, reloads and the back button work. */
export type Route =
  | { readonly view: 'home' | 'cluster' }
  | { readonly view: 'new'; readonly prefix: string }
  | { readonly view: 'value' | 'history'; readonly target: Target };

export function parseRoute(fragment: string): Route {
  const [, kind, encoded = '', view] = /^#(key|prefix)=([^&]*)(?:&(history|new))?$/.exec(fragment) ?? [];
  if (kind === undefined) return { view: fragment === '#cluster' ? 'cluster' : 'home' };
  const path = decodePath(encoded);
  if (view === 'new') return { view, prefix: path };
  return { view: view === 'history' ? view : 'value', target: { path, isPrefix: kind === 'prefix' } };
}

export function linkTo({ path, isPrefix }: Target, view?: 'history' | 'new'): string {
  return `#${isPrefix ? 'prefix' : 'key'}=${encodePath(path)}${view === undefined ? '' : `&${view}`}`;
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
