/**
 * Compiles the mutants of a module into one copy of it, each behind a switch (mutant schemata). The tests are then loaded
 * once, and a mutant costs no more than the tests that it runs.
 */
import { type AnyNode, parse } from 'acorn';
import { DELETED, replacementsFor } from './operators.ts';

const SWITCHES_URL = new URL('switches.ts', import.meta.url).href;

export interface Mutant {
  /** The id that activates this mutant. */
  readonly id: number;
  /** Describes the function and the mutation. The name is unique in its file, and does not depend on line numbers. */
  readonly name: string;
  /** The position in the file without its types, counted from 0. */
  readonly line: number;
  readonly column: number;
}

export interface Instrumented {
  readonly code: string;
  readonly mutants: readonly Mutant[];
}

/**
 * Returns all mutants, but compiles in only the `selected` ones, if given. Code outside functions and classes runs before
 * a mutant can be activated, so it is left as it is.
 */
export function instrument(source: string, firstId: number, selected?: ReadonlySet<number>): Instrumented {
  const mutants: Mutant[] = [];
  const occurrences = new Map<string, number>();

  function register(node: AnyNode, scope: string, replacement: string): number {
    const original = asInSource(source.slice(node.start, node.end));
    const change = `${scope}: ${original} → ${replacement === DELETED ? '(deleted)' : asInSource(replacement)}`;
    const occurrence = (occurrences.get(change) ?? 0) + 1;
    occurrences.set(change, occurrence);
    const id = firstId + mutants.length;
    const { line = 1, column = 0 } = node.loc?.start ?? {};
    mutants.push({
      id,
      name: occurrence === 1 ? change : `${change} (${occurrence})`,
      line: line - 1,
      column,
    });
    return id;
  }

  function rewrite(node: AnyNode, parent: AnyNode, path: readonly string[], isDeferred: boolean): string {
    const replacements = isDeferred ? replacementsFor(node, parent, source) : [];
    const ids = replacements.map(replacement => register(node, path.join('.'), replacement));
    const name = nameOf(node, isDeferred, source);
    const innerPath = name === undefined ? path : [...path, name];
    let code = '';
    let position = node.start;
    for (const child of childrenOf(node)) {
      // The key and the value of a shorthand property overlap.
      if (child.start < position) continue;
      const childCode = rewrite(child, node, innerPath, isDeferred || runsAfterModuleLoad(node));
      code += source.slice(position, child.start) + withStep(childCode, child, node);
      position = child.end;
    }
    code += source.slice(position, node.end);
    if (!ids.some(id => selected?.has(id) ?? true)) return code;
    const isMutated = `$reach(${ids[0]}, ${ids.length})`;
    if (replacements[0] === DELETED) return `{ if (!${isMutated}) ${code} }`;
    const choices = replacements.map(
      (replacement, index) => `$isActive(${ids[index]}) ? (${replacement}) : `,
    );
    return `(${isMutated} ? ${choices.join('')}undefined : (${code}))`;
  }

  const program = parse(source, {
    ecmaVersion: 'latest',
    sourceType: 'module',
    locations: true,
    preserveParens: true,
  });
  const imports = `import { reach as $reach, isActive as $isActive, step as $step } from ${JSON.stringify(SWITCHES_URL)};`;
  return { code: imports + rewrite(program, program, [], false), mutants };
}

/** Makes the body of a function or a loop count a step. */
function withStep(code: string, node: AnyNode, parent: AnyNode): string {
  const isBody =
    /Function|^(For|While|DoWhile)/.test(parent.type) && 'body' in parent && parent.body === node;
  if (!isBody) return code;
  return node.type.endsWith('Statement') ? `{ $step(); ${code} }` : `($step(), ${code})`;
}

/** Whether the code inside an AST node runs after the module has loaded. */
function runsAfterModuleLoad(node: AnyNode): boolean {
  return node.type.includes('Function') || (node.type === 'PropertyDefinition' && !node.static);
}

/** The name that a node contributes to the names of the mutants inside it. Local variables contribute none. */
function nameOf(node: AnyNode, isDeferred: boolean, source: string): string | undefined {
  if (isDeferred) return undefined;
  const name = 'key' in node ? node.key : 'id' in node ? node.id : undefined;
  return name ? source.slice(name.start, name.end) : undefined;
}

/** The child nodes in source order. If two start at the same position, the longer comes first. */
function childrenOf(node: AnyNode): AnyNode[] {
  return Object.values(node)
    .flat()
    .filter((value): value is AnyNode => typeof value?.type === 'string')
    .sort((a, b) => a.start - b.start || b.end - a.end);
}

/** Compiled code on one line, with the quotes and the `undefined` of its source. */
function asInSource(code: string): string {
  return code.replaceAll(/\s+/g, ' ').replaceAll('"', "'").replaceAll('void 0', 'undefined');
}
