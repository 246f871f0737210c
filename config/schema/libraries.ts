/* The libraries of the validator. They are loaded on demand, so a node without schemas never pays for them. */

interface Libraries {
  readonly 'ajv/dist/2020.js': Pick<typeof import('ajv/dist/2020.js'), 'Ajv2020'>;
  readonly 'ajv-formats/dist/formats.js': Pick<typeof import('ajv-formats/dist/formats.js'), 'fullFormats'>;
  readonly 'jsonc-parser': Pick<typeof import('jsonc-parser'), 'parseTree'>;
  readonly re2js: Pick<typeof import('re2js'), 'RE2JS'>;
}

/** Loading Ajv takes about 100 ms. These parts of it are loaded first, each in a step of its own. */
const AJV_PARTS = ['ajv/dist/compile/validate/index.js', 'ajv/dist/compile/index.js', 'ajv/dist/core.js'];

let provided: Partial<Libraries> = {};

/** For the client, which imports the libraries itself, so that a bundler can include them. */
export function provideLibraries(libraries: Partial<Libraries>): void {
  provided = libraries;
}

export function library<Name extends keyof Libraries>(name: Name): Libraries[Name] {
  return provided[name] ?? (load(name) as Libraries[Name]);
}

/** Yields after each part. */
export function* loadAjvParts(): Generator<void, void, void> {
  for (const part of AJV_PARTS) {
    if (provided['ajv/dist/2020.js'] === undefined) load(part);
    yield;
  }
}

/** Bundlers follow an imported `createRequire`, and fail if a package is not installed. They do not follow this one. */
function load(name: string): unknown {
  return process.getBuiltinModule('node:module').createRequire(import.meta.url)(name);
}
