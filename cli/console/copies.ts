/* Plans rollbacks and promotions. If other layers stand in the way, the refusal has the choices that the CLI prints. */
import type { Client } from '../../client/client.ts';
import { planPromote } from '../../client/config/promote.ts';
import { Refusal } from '../../client/config/review.ts';
import { IncompleteRollback, planRollback } from '../../client/config/rollback.ts';
import { ignoring } from '../../client/errors.ts';
import { baseOf } from '../../client/keys/key-selection.ts';
import { ONLY_MARK } from '../../client/views/layer-names.ts';
import { failure, RaftlineError } from '../../src/wire/errors.ts';
import { keyPrefix } from '../options/prefix.ts';
import { meetsSchemas } from '../review/violations.ts';
import type { Choices, ConsoleApi } from './api.ts';
import type { LocatedPlan } from './pending-plans.ts';
import { parsePatternField } from './request-fields.ts';

export class RefusalWithChoices extends RaftlineError {
  readonly choices: Choices;

  constructor(message: string, choices: Choices) {
    super(failure('BAD_REQUEST', message));
    this.choices = choices;
  }
}

export async function planRollbackStep(
  client: Client,
  { path, isPrefix, isAlone, includesEncrypted = false, rev }: Parameters<ConsoleApi['planRollback']>[0],
): Promise<LocatedPlan> {
  const [keys, options] = [isPrefix ? path : { key: path }, { includeEncrypted: includesEncrypted }];
  try {
    // The page names stored keys, so a prefix that begins with the mark must not lose it.
    const planned = await planRollback(client, keys, rev, options, isAlone || path.startsWith(ONLY_MARK));
    return { ...planned, target: path, source: path };
  } catch (error) {
    if (!(error instanceof IncompleteRollback)) throw error;
    // A step excludes keys only if the refused rollback did.
    const ways = error.ways.map(steps =>
      steps.map(({ keys, isAlone, includesEncrypted }) => ({
        path: baseOf(keys),
        isPrefix: typeof keys === 'string',
        isAlone,
        includesEncrypted,
      })),
    );
    const worksAlone = error.alone !== undefined && (await meetsSchemas(client, error.alone.plan, path));
    throw new RefusalWithChoices(error.problem, { ways, worksAlone });
  }
}

export async function planPromotion(
  client: Client,
  { prune, isAlone = false, ...request }: Parameters<ConsoleApi['planPromote']>[0],
): Promise<LocatedPlan> {
  const [source, target] = [keyPrefix(request.source), keyPrefix(request.target)];
  const exclude = parsePatternField('the list of excluded keys', request.exclude, [source, target]);
  const plan = (alone: boolean) => planPromote(client, source, target, { exclude, prune }, alone);
  try {
    return { ...(await plan(isAlone || source.startsWith(ONLY_MARK))), target, source };
  } catch (error) {
    if (!(error instanceof Refusal) || isAlone) throw error;
    const worksAlone = (await plan(true).catch(ignoring('BAD_REQUEST', 'KEY_NOT_FOUND'))) !== undefined;
    throw worksAlone ? new RefusalWithChoices(error.message, { ways: [], worksAlone }) : error;
  }
}
