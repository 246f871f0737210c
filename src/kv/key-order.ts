import { byCodePoint, ceilingText } from '../wire/key-order.ts';

/**
 * A faster `byCodePoint` for a growing set of keys. The native `<` agrees with byte order if one string has only code
 * units below U+D800 and the other is not binary. So this class uses `<` until a key with a higher code unit is
 * registered, and until then `toBound` converts binary search bounds to text.
 */
export class KeyOrder {
  #canCompareNatively = true;

  readonly compare = (a: string, b: string): number => {
    if (!this.#canCompareNatively) return byCodePoint(a, b);
    return a < b ? -1 : a === b ? 0 : 1;
  };

  /** Must be called with each key before it is added to the set. */
  registerKey(key: string): void {
    if (this.#canCompareNatively && /[\ud800-\uffff]/.test(key)) this.#canCompareNatively = false;
  }

  /** Must be applied to each bound of a search. Returns an equivalent bound that `compare` places correctly. */
  toBound(bound: string): string {
    return this.#canCompareNatively ? (ceilingText(bound) ?? '\uffff') : bound;
  }
}
