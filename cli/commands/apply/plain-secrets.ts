/* Finds the secrets that the patterns of `encrypt` miss, or have missed until now. */
import type { LayerPlan } from '../../../client/tooling/apply/plan-layers.ts';
import {
  ciphertextsOf,
  isArmoured,
  isBlankText,
  leavesOf,
  looksSecret,
  nearMissesOf,
} from '../../../config/engine/secrets.ts';
import { type LayerFile, locateKey, reportAt } from '../../manifest/layer-files.ts';
import type { Problems } from '../../manifest/problems.ts';

export function checkMisspeltPatterns(file: LayerFile, problems: Problems): void {
  for (const key of likelySecretsOf(file, [...file.values.keys()])) {
    const path = key.slice(file.prefix.length);
    const [pattern] = nearMissesOf([file], key);
    if (pattern !== undefined)
      reportAt(
        file,
        key,
        `${key} is plain text, and the pattern ${pattern} misses it only by case or by a dot; add ${path} to "encrypt", or narrow the pattern if this is no secret`,
        problems,
      );
  }
}

/** Only a warning, since a name alone does not prove that a value is secret. Each is keyed by its line and path. */
export function describeLikelySecrets(
  file: LayerFile,
  keys: readonly string[],
): [id: string, warning: string][] {
  if (file.encrypt.length === 0 && file.recipients.length === 0) return [];
  return likelySecretsOf(file, keys).map(key => {
    const location = locateKey(file, key);
    return [
      `${location} ${key.slice(file.prefix.length)}`,
      `${location}: ${key} looks like a secret, but is plain text; if it is one, add its path to "encrypt"`,
    ];
  });
}

export function describeNewlyEncrypted({ layer, changes }: LayerPlan<LayerFile>): string[] {
  return changes.members.flatMap(({ path, before, after }) => {
    const encrypted = new Set(ciphertextsOf(layer.prefix + path, after?.text).map(({ key }) => key));
    return leavesOf(layer.prefix + path, before?.text)
      .filter(({ key, text }) => encrypted.has(key) && !isArmoured(text) && !isBlankText(text))
      .map(
        ({ key }) =>
          `${locateKey(layer, key)}: ${key} was plain text, which stays readable in its history and in backups; change the secret if the token has the same one`,
      );
  });
}

function likelySecretsOf({ values }: LayerFile, keys: readonly string[]): string[] {
  return keys.flatMap(key => leavesOf(key, values.get(key), looksSecret)).map(({ key }) => key);
}
