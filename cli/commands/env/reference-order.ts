/* python-dotenv, dotenv-expand and Docker Compose expand a reference only if its variable is on an earlier line. */
import type { Variables } from './variables.ts';

/** The start of `$NAME`, `${NAME}` or `${NAME:-default}`. */
const REFERENCE = /\$\{?(\w+)/g;

/** Moves each variable that a value refers to before that value. The others keep their order, and a cycle is cut. */
export function inReferenceOrder(variables: Variables): Variables {
  const [seen, ordered] = [new Set<string>(), new Set<string>()];
  // A stack in place of recursion, since a chain of references may be long.
  const pending = Object.keys(variables).reverse();
  for (let name = pending.pop(); name !== undefined; name = pending.pop()) {
    if (seen.has(name)) {
      ordered.add(name);
      continue;
    }
    seen.add(name);
    pending.push(name);
    for (const [, other = ''] of [...(variables[name] as string).matchAll(REFERENCE)].reverse())
      if (Object.hasOwn(variables, other) && !seen.has(other)) pending.push(other);
  }
  return Object.fromEntries(Array.from(ordered, name => [name, variables[name] as string]));
}
