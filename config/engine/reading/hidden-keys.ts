/* Finds the keys that the merged document lacks, because a value, a null or an object takes their place. */
import { isJsonObject } from '../../document/json-members.ts';
import { maySealObject } from './merge.ts';
import type { LayerKey, Place, StoredValue } from './precedence.ts';

/** What takes the place of a key in the document. */
export interface Hider extends LayerKey {
  readonly isNull: boolean;
}

/** For each layer, maps its hidden keys to what hides them. A key that a later layer merely overrides is not hidden. */
export function findHiders(
  root: Place,
  layerCount: number,
  keepsKeysBelow: (value: StoredValue) => boolean,
): Map<string, Hider>[] {
  const hiders = Array.from({ length: layerCount }, () => new Map<string, Hider>());
  const visit = (place: Place, outer?: Hider, isOverridden = false): void => {
    const { value, above } = place;
    if (above.lastObject !== undefined) for (const [, member] of above.members()) visit(member, outer);
    if (value === undefined) return;
    const { layer, key, text } = value;
    const hider = outer ?? replacementOf(value, above);
    if (text !== undefined && hider !== undefined && !isOverridden) hiders[layer.index]?.set(key, hider);
    const own = keepsKeysBelow(value) ? undefined : { layer, key, isNull: text === undefined };
    const lower = place.upTo(layer.index).withoutValue;
    if (own?.isNull) visit(lower, own);
    else visit(lower, outer ?? own, isOverridden || outer === undefined);
  };
  visit(root);
  return hiders;
}

/** The object of a later layer replaces any value but a JSON object, whose members it overrides one by one. */
function replacementOf(value: StoredValue, above: Place): Hider | undefined {
  const object = above.lastObject;
  if (object === undefined || isJsonObject(value.text ?? '') || maySealObject(value)) return undefined;
  return { layer: object.layer, key: `${object.key}/`, isNull: false };
}
