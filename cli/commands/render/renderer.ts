/* The interface between `render`, which writes and checks files, and the two sources of their content. */

import type { Finding } from '../../../config/engine/findings.ts';
import type { RenderPolicies } from './render-policies.ts';

export const FORMATS = ['yaml', 'json', 'properties'] as const;
export type Format = (typeof FORMATS)[number];

export interface Rendering {
  readonly content: string | Buffer;
  readonly findings: readonly Finding[];
  /** The keys whose plain texts it may contain. */
  readonly decryptedKeys: readonly string[];
  /** A key whose sensitive value it may contain, if there is any. */
  readonly sensitiveKey: string | undefined;
  /** Whether a policy has `sensitive` or `encrypt` patterns for what it has read. Undefined if the policies are unknown. */
  readonly hasSecretPatterns: boolean | undefined;
  /** Saves the keys that it was made from to the cache file. */
  readonly saveCache: () => void;
}

/** Why there is no rendering, or why it could not be written. */
export interface Problem {
  readonly message: string;
  /** 1 if a key is missing, and otherwise 2. */
  readonly status: 1 | 2;
  /** A file or an identity is at fault, and not a key. At the start, that ends `--watch` too. */
  readonly needsRepair: boolean;
}

export interface WriteOutcome {
  /** Not 0 if the file was left outdated, as by a failed `--check`. */
  readonly status: number;
  readonly isReplaced: boolean;
  /** It has not been printed yet. */
  readonly problem?: Problem;
}

export function failedWrite(problem: Problem): WriteOutcome {
  return { status: problem.status, isReplaced: false, problem };
}

export interface RendererOptions {
  readonly isQuiet: boolean;
  readonly policies: RenderPolicies;
  /** Called just before the keys are read. Earlier changes need no further rendering. */
  onRead(): void;
}

export interface Renderer {
  /** Whether it reads any keys, so that `--watch` has something to wait for. */
  readonly hasTargets: boolean;
  /** The template and the included files that the last rendering has read. */
  readonly files: readonly string[];
  /** Renders from the keys of one revision. */
  render(): Promise<Rendering>;
  /** Describes an error of `render` that may pass. Throws all other errors. */
  describeError(error: unknown): Problem;
}
