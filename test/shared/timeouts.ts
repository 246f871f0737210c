import Mocha from 'mocha';
import { slowdownFactor } from '../../sim/deadline.ts';

// Loaded by .mocharc.json. Extends Mocha's timeouts on a slow machine, like every other deadline in the tests.
const { prototype } = Mocha.Runnable;
const timeout = prototype.timeout as (this: Mocha.Runnable, ...args: unknown[]) => unknown;

prototype.timeout = function (this: Mocha.Runnable, ...args: unknown[]) {
  const result = timeout.apply(this, args);
  return typeof result === 'number' ? result * slowdownFactor() : result;
} as typeof prototype.timeout;
