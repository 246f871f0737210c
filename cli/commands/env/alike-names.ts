/*
 * Spring treats `poolName` and `pool-name` as one setting, but they give two variables, and Spring prefers POOLNAME. A
 * later layer must therefore override the variables of all spellings.
 */
import type { LayerValue } from '../../../config/engine/read.ts';

/** Where a word starts without a separator, as in `poolName` and `URLPath`. */
const CAMEL_CASE_WORD = /(?<=[a-z])(?=[A-Z])|(?<=[A-Z\d])(?=[A-Z][a-z])/g;

/** The same for `poolName`, `pool-name` and `POOL_NAME`, but not for `poolname` or `pool/name`. */
export function wordsOf(path: string): string {
  return path.replace(CAMEL_CASE_WORD, '_').replaceAll('-', '_').replaceAll('.', '/').toLowerCase();
}

/** Pairs each value with the last value that has the same words. `values` are in layer order, lowest first. */
export function findRespelled(
  values: Iterable<LayerValue>,
  pathOf: (value: LayerValue) => string,
  nameOf: (value: LayerValue) => string,
): [earlier: LayerValue, last: LayerValue][] {
  const groups = new Map<string, LayerValue[]>();
  for (const value of values) {
    const words = wordsOf(pathOf(value));
    // A path without a word break gives the same variable in any spelling.
    if (!words.includes('_')) continue;
    groups.getOrInsert(words, []).push(value);
  }
  // If one layer has both spellings, they are meant as two settings.
  const isSecondSetting = (value: LayerValue, previous: LayerValue | undefined): boolean =>
    previous?.layerIndex === value.layerIndex && nameOf(previous) !== nameOf(value);
  return [...groups.values()]
    .filter(group => !group.some((value, index) => isSecondSetting(value, group[index - 1])))
    .flatMap(group => group.slice(0, -1).map(value => [value, group.at(-1)] as [LayerValue, LayerValue]));
}
