/* The two packages, each packed at most once. Other tests run what is in dist, so it is packed without a rebuild. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pack } from '../shared/npm.ts';

const root = join(import.meta.dirname, '../../');

export class Archives {
  #directory: string | undefined;
  #full: { path: string; files: string[] } | undefined;
  #client: string | undefined;

  /** The tarball of `raftline`, and the files in it. */
  full(): { path: string; files: string[] } {
    if (this.#full !== undefined) return this.#full;
    const { filename, files } = pack(root, '--pack-destination', this.#destination());
    this.#full = { path: join(this.#destination(), filename), files };
    return this.#full;
  }

  /** The tarball of `raftline-client`. */
  async client(): Promise<string> {
    const { packClient } = await import(
      new URL('../../tools/build/client-package.mjs', import.meta.url).href
    );
    this.#client ??= packClient(root, this.#destination()) as string;
    return this.#client;
  }

  remove(): void {
    if (this.#directory !== undefined) rmSync(this.#directory, { recursive: true });
  }

  #destination(): string {
    this.#directory ??= mkdtempSync(join(tmpdir(), 'raftline-archives-'));
    return this.#directory;
  }
}
