/** Module hooks that load the instrumented code in place of the compiled files. */
import type { InitializeHook, LoadHook } from 'node:module';

/** Instrumented code by the URL of its file. */
export type Modules = ReadonlyMap<string, string>;

let modules: Modules;

export const initialize: InitializeHook<Modules> = options => {
  modules = options;
};

export const load: LoadHook = (url, context, nextLoad) => {
  const source = modules.get(url);
  return source === undefined ? nextLoad(url, context) : { format: 'module', source, shortCircuit: true };
};
