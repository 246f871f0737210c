/* The interface between `render`, which writes and checks files, and the two sources of their content. */

import type { Finding } from '../../../src/config/findings.ts';

export const FORMATS = ['yaml', 'json', 'properties'] as const;
export type Format = (typeof FORMATS)[number];

export interface Rendering {
  readonly content: string | Buffer;
  readonly findings: readonly Finding[];
  /** The keys whose plain texts it may contain. */
  readonly decryptedKeys: readonly string[];
  /** Saves the keys that it was made from to the cache file. */
  readonly saveCache: () => void;
}

export interface RendererOptions {
  readonly isQuiet: boolean;
  /** Called just before the keys are read. Earlier changes need no further rendering. */
  onRead(): void;
}

export interface Renderer {
  /** Whether it reads any keys, so that `--watch` has something to wait for. */
  readonly hasTargets: boolean;
  /** Renders from the keys of one revision. */
  render(): Promise<Rendering>;
  /** Prints an error that a later change may fix, and returns the exit status. Throws all other errors. */
  reportError(error: unknown): number;
}
