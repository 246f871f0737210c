import { outlinesIn } from '../../config/document/outline.ts';
import { rootKeyOf } from '../../config/document/paths.ts';
import { policiesNear } from '../../config/document/policy-index.ts';
import type { SchemaPolicy } from '../../config/schema/policy-schemas.ts';
import type { ListedPolicy, Violation } from '../../src/wire/policy-ops.ts';
import { loadValidator } from '../age/packages.ts';
import type { Call } from '../connection/call.ts';
import type { ClientContext } from '../context/context.ts';
import { ignoring } from '../errors.ts';
import { outerOutlineKeysOf, readPermitted, textsOf } from '../keys/surroundings.ts';
import type { CallOptions } from '../options.ts';
import type { ValueField } from './value-fields.ts';

/** Checks values against their schemas before they are encrypted, since no node will see the plain text. */
export class PlainValueChecker {
  readonly #context: Pick<ClientContext, 'request'>;
  readonly #options: CallOptions;
  readonly #schemas: readonly SchemaPolicy[];
  readonly #outlineReads = new Map<string, Promise<void>>();
  readonly #storedOutlines = new Map<string, string>();

  constructor(
    context: Pick<ClientContext, 'request'>,
    policies: readonly ListedPolicy[],
    options: CallOptions,
  ) {
    this.#context = context;
    this.#options = options;
    this.#schemas = policies
      .filter(({ schema }) => schema !== undefined)
      .map(policy => ({ ...policy, isStandard: !policy.legacySchema, encryption: policies }));
  }

  /**
   * Reads the outlines that give the values of a call their types, until the call ends. Each is read once for all calls.
   * A call reads one at a time, since more reads would wait for a rate quota until they time out.
   */
  async readOutlines(call: Pick<Call, 'isSettled'>, keys: readonly string[]): Promise<void> {
    for (const key of keys.filter(key => this.#schemasOf(key).length > 0).flatMap(outerOutlineKeysOf)) {
      if (call.isSettled) return;
      if (!this.#outlineReads.has(key)) this.#outlineReads.set(key, this.#readOutline(key));
      await this.#outlineReads.get(key);
    }
  }

  /** The write itself reports an invalid key. */
  async #readOutline(key: string): Promise<void> {
    const read = readPermitted(this.#context, [key], this.#options);
    const [outline] = (await read.catch(ignoring('BAD_REQUEST'))) ?? [];
    if (outline !== undefined) this.#storedOutlines.set(key, outline.value ?? '');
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
    return policiesNear(this.#schemas, key).filter(
      ({ prefix }) => key.startsWith(prefix) || key === rootKeyOf(prefix),
    );
  }
}
