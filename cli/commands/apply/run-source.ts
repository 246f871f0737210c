/* Finds the repositories that the files of a run come from. A file in a submodule has its own. */
import { existsSync, realpathSync, statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import type { TrackedFile, UntrackedFile } from '../../../client/tooling/apply/file-versions.ts';
import type { RunSource } from '../../../client/tooling/apply/layer-source.ts';
import { type ByRole, mapRoles } from '../../../client/tooling/apply/provenance.ts';
import { readSmallFile } from '../../../src/files/small-file.ts';
import type { Manifest } from '../../manifest/manifest.ts';
import { warn } from '../../manifest/problems.ts';
import type { ApplyInvocation } from './flags.ts';
import { blobIdOf, GitCheckout, runGit } from './git-checkout.ts';
import type { SelectedLayer } from './selection.ts';

export interface GitSource extends RunSource {
  /** Says which history is missing, and how to get it. */
  readonly missingHistory: string | undefined;
}

export function readRunSource(
  { args, flags }: ApplyInvocation,
  manifest: Manifest,
  layers: readonly SelectedLayer[],
): GitSource {
  const reader = new SourceReader(manifest.path);
  const files = new Map(layers.map(layer => [layer.prefix, reader.readFilesOf(layer)]));
  return {
    name: manifest.name,
    checkout: reader.checkout,
    files,
    // An --overwrite that is meant for one layer must not take over the others.
    takesOver: Boolean(flags.overwrite) && args.length > 0,
    refreshesFiles: Boolean(flags.strict),
    missingHistory: reader.describeMissingHistory(),
  };
}

class SourceReader {
  /** Undefined unless git tracks the manifest in a repository with a commit. */
  readonly checkout: GitCheckout | undefined;
  readonly #manifestPath: string;
  readonly #checkoutsByRoot = new Map<string, GitCheckout | undefined>();
  readonly #filesByPath = new Map<string, TrackedFile | UntrackedFile | undefined>();

  constructor(manifestPath: string) {
    this.#manifestPath = manifestPath;
    const directory = realpathSync(dirname(manifestPath));
    if (findRoot(directory) === undefined) return;
    const { status, stdout, stderr, error } = runGit(directory, 'ls-files', '--', basename(manifestPath));
    if (status !== 0)
      warn(
        `git cannot read the repository of ${manifestPath} (${error?.message ?? stderr.split('\n')[0]}), so an old checkout would go unnoticed`,
      );
    if (stdout) this.checkout = this.#openCheckout(directory);
  }

  readFilesOf(layer: SelectedLayer): ByRole<TrackedFile | UntrackedFile> | undefined {
    const paths: ByRole<string> = {
      manifest: this.#manifestPath,
      ...('file' in layer && { layer: layer.file, schema: layer.schemaFile }),
    };
    return mapRoles(role => {
      const path = paths[role];
      if (path === undefined) return undefined;
      if (!this.#filesByPath.has(path)) this.#filesByPath.set(path, this.#readFile(path));
      return this.#filesByPath.get(path);
    });
  }

  describeMissingHistory(): string | undefined {
    if (this.checkout === undefined) return `git has no history of ${this.#manifestPath}; commit it first`;
    const [root] = [...this.#checkoutsByRoot].find(([, checkout]) => checkout?.isShallow) ?? [];
    return (
      root &&
      `${root} is a shallow clone; run git fetch --unshallow there, or check it out with fetch-depth: 0`
    );
  }

  #readFile(path: string): TrackedFile | UntrackedFile | undefined {
    // A pipe can be read only once.
    if (!statSync(path).isFile()) return undefined;
    const bytes = readSmallFile(path);
    const realPath = this.checkout && realpathSync(path);
    const tracked = realPath && this.#openCheckout(dirname(realPath))?.findFile(realPath, bytes);
    return tracked || { blob: blobIdOf(bytes, 'sha1') };
  }

  #openCheckout(directory: string): GitCheckout | undefined {
    const root = findRoot(directory);
    if (root === undefined) return undefined;
    if (!this.#checkoutsByRoot.has(root)) this.#checkoutsByRoot.set(root, GitCheckout.open(root));
    return this.#checkoutsByRoot.get(root);
  }
}

function findRoot(directory: string): string | undefined {
  if (existsSync(join(directory, '.git'))) return directory;
  const parent = dirname(directory);
  return parent === directory ? undefined : findRoot(parent);
}
