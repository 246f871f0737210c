/* The libraries of the validator. They are loaded on demand, so a node without schemas never pays for them. */
import { AJV_PARTS, loadLibrary } from './load-library.ts';

interface Libraries {
  readonly 'ajv/dist/2020.js': Pick<typeof import('ajv/dist/2020.js'), 'Ajv2020'>;
  readonly 'ajv-formats/dist/formats.js': Pick<typeof import('ajv-formats/dist/formats.js'), 'fullFormats'>;
  readonly 'jsonc-parser': Pick<typeof import('jsonc-parser'), 'parseTree'>;
  readonly re2js: Pick<typeof import('re2js'), 'RE2JS'>;
}

let provided: Partial<Libraries> = {};

/** For the client, which imports the libraries itself, so that a bundler can include them. */
export function provideLibraries(libraries: Partial<Libraries>): void {
  provided = libraries;
}

export function library<Name extends keyof Libraries>(name: Name): Libraries[Name] {
  return provided[name] ?? (loadLibrary(name) as Libraries[Name]);
}

/** Yields after each part. */
export function* loadAjvParts(): Generator<void, void, void> {
  for (const part of AJV_PARTS) {
    if (provided['ajv/dist/2020.js'] === undefined) loadLibrary(part);
    yield;
  }
}
