import { type Command, MAX_FEATURE_LEVEL } from '../../server/state/command-levels.ts';
import { apply, startLongCommand } from '../../server/state/commands.ts';
import type { Store } from '../../server/state/store.ts';
import { Rng } from '../../sim/core/rng.ts';
import { LogGenerator, type LogOptions } from '../../sim/generator/log.ts';
import { Model } from '../../sim/model/model.ts';
import type { Outcome } from '../../src/wire/reply.ts';

export const LEVELS: readonly number[] = Array.from({ length: MAX_FEATURE_LEVEL }, (_, index) => index + 1);

export interface Workload extends Partial<LogOptions> {
  readonly seed: number;
  readonly length: number;
}

/** Creates a model, and a log generator that reads its state. With an odd seed, keys have no common prefix. */
export function startLog({ seed, ...options }: Workload): { model: Model; generator: LogGenerator } {
  const model = new Model();
  const root = seed % 2 === 0 ? '/app/' : '';
  return {
    model,
    generator: new LogGenerator(new Rng(seed), model, { root, level: MAX_FEATURE_LEVEL, ...options }),
  };
}

export function generateLog(workload: Workload): Command[] {
  const { model, generator } = startLog(workload);
  return Array.from({ length: workload.length }, () => {
    const command = generator.next();
    model.apply(command);
    return command;
  });
}

/** Applies a command as a node does: in steps on a copy of the store, if it touches many keys. */
export function applyLikeNode(store: Store, command: Command): Outcome {
  const steps = startLongCommand(store, command);
  if (steps === undefined) return apply(store, command);
  for (;;) {
    const { done, value } = steps.next();
    if (done === true) return value;
  }
}
