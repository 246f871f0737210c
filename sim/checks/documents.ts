import { Ajv, type ErrorObject, type ValidateFunction } from 'ajv';
import type { Command } from '../../server/state/command-levels.ts';
import type { Position } from '../../src/raft/log.ts';
import type { KeyOp } from '../../src/wire/key-ops.ts';
import { DOCUMENT_PREFIX } from '../generator/documents.ts';
import type { KeyEntry } from '../model/keys.ts';
import type { Effect, Model } from '../model/model.ts';
import { tryOut } from '../model/trial.ts';
import type { CommandObserver, Ledger } from './ledger.ts';
import { violated } from './violation.ts';

/** A leader may judge a write without an expiry that overtakes it in the queue. No write waits for longer than this. */
const MAX_QUEUED_MS = 5_000;

type Entries = readonly Pick<KeyEntry, 'key' | 'value' | 'lease'>[];

let ajv: Ajv | undefined;

/** A schema as Ajv enforces it on the keys below `DOCUMENT_PREFIX`. */
export class DocumentOracle {
  readonly #validate: ValidateFunction;

  constructor(schema: string) {
    ajv ??= new Ajv({ strict: false, allErrors: true, meta: false, validateSchema: false, verbose: true });
    this.#validate = ajv.compile(JSON.parse(schema));
    ajv.removeSchema(this.#validate.schema);
  }

  /** An empty prefix is valid. */
  errorsOf(entries: Entries): readonly ErrorObject[] {
    return entries.length === 0 || this.#validate(documentOf(entries)) ? [] : (this.#validate.errors ?? []);
  }
}

/**
 * Checks the leader's verdicts on rules that span keys against Ajv. The model cannot, since it takes the verdict from the
 * log. docs/reference/schemas.md has the rules. This checker stays out of the web page, which may not compile code.
 */
class DocumentChecker implements CommandObserver {
  readonly #model: Model;
  readonly #oracles = new Map<string, DocumentOracle>();
  #lastExpiryAt = Number.NEGATIVE_INFINITY;

  constructor(model: Model) {
    this.#model = model;
  }

  onCommand(command: Command, { index }: Position): ((effect: Effect) => void) | undefined {
    const model = this.#model;
    const oracle = this.#oracle;
    if (oracle === undefined) return undefined;
    const { rev, time } = model;
    const select = () => model.keys.select({ prefix: DOCUMENT_PREFIX });
    const before = select();
    const { dryRun, documentViolation, session } = command as Partial<
      Record<'dryRun' | 'documentViolation' | 'session', unknown>
    >;
    const hasNoEffect = (dryRun === true || documentViolation !== undefined) && session === undefined;
    const tried =
      hasNoEffect && !('withheld' in command) ? tryOut(model, command as KeyOp, select) : undefined;
    return ({ reply }) => {
      const after = tried ?? (model.rev === rev ? before : select());
      if (command.op === 'time' && after.length < before.length) this.#lastExpiryAt = model.time;
      const leased = after.filter(({ mod, lease }) => mod > rev && lease !== undefined);
      const details = () => `entry ${index} turns ${describe(before)} into ${describe(after)}`;
      if (reply.code === undefined) {
        const error = after === before ? undefined : findAddedError(oracle, before, after, leased);
        if (error !== undefined)
          violated('no write breaks a schema', `${details()}, but ${error.instancePath} ${error.message}`);
      } else if (tried !== undefined && documentViolation !== undefined) {
        const isValid = oracle.errorsOf(unleased(after)).length + oracle.errorsOf(after).length === 0;
        if (isValid && time - this.#lastExpiryAt > MAX_QUEUED_MS)
          violated('a valid write is accepted', `${details()}, but has ${JSON.stringify(documentViolation)}`);
      }
    };
  }

  /** Another client may remove the schema, or make it partial. */
  get #oracle(): DocumentOracle | undefined {
    const policy = this.#model.policies.byPrefix.get(DOCUMENT_PREFIX);
    if (policy?.schema === undefined || 'partial' in policy) return undefined;
    const oracle = this.#oracles.get(policy.schema) ?? new DocumentOracle(policy.schema);
    this.#oracles.set(policy.schema, oracle);
    return oracle;
  }
}

export function checkDocuments({ ledger }: { readonly ledger: Ledger }): void {
  ledger.observers.push(new DocumentChecker(ledger.model));
}

/** A violation that a write has added. `leased`: the keys that it has stored with a lease. */
function findAddedError(
  oracle: DocumentOracle,
  before: Entries,
  after: Entries,
  leased: Entries,
): ErrorObject | undefined {
  const findNew = (previous: Entries, current: Entries): ErrorObject | undefined => {
    const known = oracle.errorsOf(previous);
    // Which branch of a `oneOf` or an `if` fails may change while the rule stays broken.
    const errors = oracle.errorsOf(current).filter(({ schemaPath }) => !/Of\/|then\//.test(schemaPath));
    return errors.find(({ schemaPath }) => !known.some(error => error.schemaPath === schemaPath));
  };
  const added = findNew(unleased(before), unleased(after));
  // A lock can be taken in an empty prefix, although it lacks its required keys.
  if (added !== undefined || leased.length === 0 || before.length === 0) return added;
  const isOverfilled = ({ keyword, instancePath, data }: ErrorObject): boolean => {
    const prefix = `${DOCUMENT_PREFIX}${instancePath.slice(1)}/`;
    const isBelow = ({ key }: Entries[number]) => key.startsWith(prefix);
    const hasGrown = Object.keys(data ?? {}).length > before.filter(isBelow).length;
    const isNew = ({ key }: Entries[number]) => !before.some(entry => entry.key === key);
    return keyword === 'maxProperties' && hasGrown && leased.filter(isBelow).some(isNew);
  };
  return findNew(before, after) ?? oracle.errorsOf(after).find(isOverfilled);
}

export function unleased(entries: Entries): Entries {
  return entries.filter(({ lease }) => lease === undefined);
}

function documentOf(entries: Entries): object {
  const document: Record<string, unknown> = {};
  for (const { key, value } of entries) {
    const names = key.slice(DOCUMENT_PREFIX.length).split('/');
    let parent = document;
    for (const name of names.slice(0, -1)) {
      parent[name] ??= {};
      parent = parent[name] as typeof document;
    }
    parent[names.at(-1) ?? ''] = /^-?\d+$/.test(value ?? '') ? Number(value) : value;
  }
  return document;
}

function describe(entries: Entries): string {
  const describeEntry = ({ key, value, lease }: Entries[number]) =>
    `${key.slice(DOCUMENT_PREFIX.length)}=${value}${lease === undefined ? '' : ' (leased)'}`;
  return `{${entries.map(describeEntry).join(', ')}}`;
}
