import { outlinesIn } from '../../src/document/outline.ts';
import { rootKeyOf } from '../../src/document/paths.ts';
import type { SchemaPolicy } from '../../src/schema/policy-schemas.ts';
import type { ListedPolicy, Violation } from '../../src/wire/policy-ops.ts';
import { outerOutlineKeysOf, readPermitted, textsOf } from '../config/surroundings.ts';
import { ignoring } from '../errors.ts';
import type { CallOptions } from '../options.ts';
import type { ClientContext } from '../recipes/context.ts';
import { loadValidator } from './packages.ts';
import type { ValueField } from './value-fields.ts';

/** Checks values against their schemas before they are encrypted, since no node will see the plain text. */
export class PlainValueChecker {
  readonly #schemas: readonly SchemaPolicy[];
  readonly #storedOutlines = new Map<string, string>();

  private constructor(policies: readonly ListedPolicy[]) {
    this.#schemas = policies
      .filter(({ schema }) => schema !== undefined)
      .map(policy => ({ ...policy, isStandard: !policy.legacySchema, encryption: policies }));
  }

  /** Reads the outlines that give the values of `keys` their types, each once, and `concurrency` at a time. */
  static async load(
    context: ClientContext,
    policies: readonly ListedPolicy[],
    keys: readonly string[],
    options: () => CallOptions,
    concurrency: number,
  ): Promise<PlainValueChecker> {
    const checker = new PlainValueChecker(policies);
    const checkedKeys = keys.filter(key => checker.#schemasOf(key).length > 0);
    const unread = [...new Set(checkedKeys.flatMap(outerOutlineKeysOf))];
    const readInTurn = async (): Promise<void> => {
      for (let key = unread.pop(); key !== undefined; key = unread.pop()) {
        // An invalid key must fail only its own write.
        const [outline] =
          (await readPermitted(context, [key], options()).catch(ignoring('BAD_REQUEST'))) ?? [];
        if (outline !== undefined) checker.#storedOutlines.set(outline.key, outline.value ?? '');
      }
    };
    try {
      await Promise.all(Array.from({ length: Math.min(concurrency, unread.length) }, readInTurn));
    } finally {
      unread.length = 0; // once one read has failed, the others stop too
    }
    return checker;
  }

  /** The outlines in `writes` replace the stored ones. */
  async findViolation(
    values: readonly ValueField[],
    writes: readonly ValueField[],
  ): Promise<Violation | undefined> {
    const written = textsOf(writes);
    const outlines = outlinesIn(name => written.get(name) ?? this.#storedOutlines.get(name));
    for (const { key, value } of values)
      for (const policy of this.#schemasOf(key)) {
        const { checkValue } = await loadValidator();
        const validation = checkValue(policy, key, value, outlines);
        let step = validation.next();
        while (!step.done) step = validation.next();
        if (step.value.length > 0) return step.value[0];
      }
    return undefined;
  }

  #schemasOf(key: string): SchemaPolicy[] {
    return this.#schemas.filter(({ prefix }) => key.startsWith(prefix) || key === rootKeyOf(prefix));
  }
}
