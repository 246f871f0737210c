/*
 * Loads the validator's libraries from their packages. In the bundles of the commands, tools/build/compile.mjs replaces
 * this file.
 */

/** Loading Ajv takes about 100 ms. These parts of it are loaded first, each in a step of its own. */
export const AJV_PARTS = [
  'ajv/dist/compile/validate/index.js',
  'ajv/dist/compile/index.js',
  'ajv/dist/core.js',
];

/** Bundlers follow an imported `createRequire`, and fail if a package is not installed. They do not follow this one. */
export function loadLibrary(name: string): unknown {
  return process.getBuiltinModule('node:module').createRequire(import.meta.url)(name);
}
