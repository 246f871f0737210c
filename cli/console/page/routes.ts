import type { Target } from '../api.ts';

/** What the page shows. It is kept in the URL's fragment, so links, reloads and the back button work. */
export type Route =
  | { readonly view: 'home' | 'cluster' }
  | { readonly view: 'new'; readonly prefix: string }
  | { readonly view: 'value' | 'history'; readonly target: Target };

export function parseRoute(fragment: string): Route {
  const parameters = new URLSearchParams(fragment.slice(1));
  const [key, prefix] = [parameters.get('key'), parameters.get('prefix')];
  if (parameters.has('cluster')) return { view: 'cluster' };
  if (parameters.has('new')) return { view: 'new', prefix: prefix ?? '' };
  const path = key || prefix;
  if (path === null) return { view: 'home' };
  return { view: parameters.has('history') ? 'history' : 'value', target: { path, isPrefix: !key } };
}

export function linkTo({ path, isPrefix }: Target, view?: 'history' | 'new'): string {
  const encoded = encodeURIComponent(path.toWellFormed()).replaceAll('%2F', '/');
  return `#${isPrefix ? 'prefix' : 'key'}=${encoded}${view === undefined ? '' : `&${view}`}`;
}
