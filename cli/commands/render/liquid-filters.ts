/* What the corrections of Liquid's own filters share. */
import { type FilterImplOptions, type Liquid, toValue } from 'liquidjs';

export type Filter = Extract<FilterImplOptions, CallableFunction>;

/** Replaces a filter. `wrapper` gets the previous one, and the filter's input followed by its arguments. */
export function wrapFilter(
  engine: Liquid,
  name: string,
  wrapper: (filter: (...inputs: unknown[]) => unknown, inputs: unknown[]) => unknown,
): void {
  const filter = engine.filters[name] as Filter;
  engine.registerFilter(name, function (...inputs) {
    return wrapper((input, ...rest) => filter.call(this, input, ...rest), inputs);
  });
}

/** For a filter of lists, `nil` has no items, and any other value is one item. */
export function listOf(input: unknown): unknown[] {
  return [toValue(input) ?? []].flat();
}
