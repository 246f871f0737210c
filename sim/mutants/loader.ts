/*
 * Makes Node.js load other texts in place of some source files. The files stay as they are, and all other modules come
 * from the compile cache. This module imports nothing from the project, so that any file can be replaced.
 */
import { registerHooks } from 'node:module';

/** Texts that replace source files, by their paths in the project. */
export type Sources = Readonly<Record<string, string>>;

export const PROJECT_URL = new URL('../../', import.meta.url).href;

/** The path in the project and the query of a module. The path is empty for a module from elsewhere. */
function parseUrl(url: string): { readonly file: string; readonly query: string } {
  const [file = '', query = ''] = url.startsWith(PROJECT_URL) ? url.slice(PROJECT_URL.length).split('?') : [];
  return { file, query };
}

/** What this thread has replaced. Only Node's loader knows that, so a bundler must be given these texts. */
export const replacedSources: Record<string, string> = {};

/** Affects the modules that this thread loads from now on. */
export function replaceSources(sources: Sources, format = 'module-typescript'): void {
  Object.assign(replacedSources, sources);
  registerHooks({
    load(url, context, nextLoad) {
      const source = sources[parseUrl(url).file];
      return source === undefined ? nextLoad(url, context) : { format, source, shortCircuit: true };
    },
  });
}

/** A second instance of the project's modules in this thread. Their URLs have the name of the copy as their query. */
export interface Copy {
  /** Returns the text of a module in the copy. */
  edit(file: string, text: string): string;
  /** The modules that are copied; by default all. The copy shares the others with the rest of the thread. */
  readonly files?: ReadonlySet<string>;
  /** A module whose imports lead into the copy, since `require` takes no query. */
  readonly entry?: string;
}

const copies = new Map<string, Copy>();

/** Returns a function that gives the URL of a module in the copy. Names repeat in each run, so the cache has them too. */
export function addCopy(copy: Copy): (file: string) => string {
  if (copies.size === 0) registerCopyHooks();
  const name = `copy-${copies.size + 1}`;
  copies.set(name, copy);
  if (copy.entry !== undefined) copyNamesByEntry.set(copy.entry, name);
  return file => `${PROJECT_URL}${file}?${name}`;
}

const copyNamesByEntry = new Map<string, string>();

function registerCopyHooks(): void {
  registerHooks({
    resolve(specifier, context, nextResolve) {
      const resolved = nextResolve(specifier, context);
      const parent = parseUrl(context.parentURL ?? '');
      const name = copyNamesByEntry.get(parent.file) ?? parent.query;
      const copy = copies.get(name);
      const { file } = parseUrl(resolved.url);
      const isCopied = copy !== undefined && (copy.files?.has(file) ?? file.endsWith('.ts'));
      return isCopied ? { ...resolved, url: `${PROJECT_URL}${file}?${name}` } : resolved;
    },
    load(url, context, nextLoad) {
      const loaded = nextLoad(url, context);
      const { file, query } = parseUrl(url);
      const copy = copies.get(query);
      return copy === undefined ? loaded : { ...loaded, source: copy.edit(file, String(loaded.source)) };
    },
  });
}

/** Imports a module from a new copy of the project, in which these sources are replaced. */
export function importCopy<Module>(file: string, sources: Sources): Promise<Module> {
  return import(addCopy({ edit: (path, text) => sources[path] ?? text })(file));
}
