/* The KEY argument of `secrets encrypt` and `secrets decrypt`. */

import { type Layer, readManifest } from '../../manifest/manifest.ts';
import type { Problems } from '../../manifest/problems.ts';
import { formatOf } from '../../manifest/source-file.ts';
import { UsageError } from '../../program/command-spec.ts';
import type { SecretsInvocation } from './flags.ts';

export interface SecretKey {
  readonly key: string;
  readonly layer: Layer;
  /** All layers of the manifest. */
  readonly layers: readonly Layer[];
  /** The path of its member in the layer's file. */
  readonly path: string;
}

export async function resolveSecretKey(
  invocation: SecretsInvocation,
  problems: Problems,
): Promise<SecretKey> {
  const [, key] = invocation.args;
  if (key === undefined) throw new UsageError(`${problems.command}: missing argument KEY`);
  const { layers } = await readManifest(invocation, problems);
  const layer = layers.find(({ prefix }) => key.startsWith(prefix) && key !== prefix);
  // The argument is not quoted, since it may be the secret itself.
  if (layer === undefined)
    throw new UsageError(
      `${problems.command}: KEY must be below one of the layers ${layers.map(({ prefix }) => prefix).join(', ')}`,
    );
  const name = key.slice(layer.prefix.length);
  return {
    key,
    layer,
    layers,
    path: formatOf(layer.file) === 'properties' ? name.replaceAll('.', '/') : name,
  };
}
