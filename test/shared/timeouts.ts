import Mocha from 'mocha';
import { slowdownFactor } from '../../sim/deadline.ts';

// Mocha requires this file (.mocharc.json): its timeouts are longer on a slow machine, as every other wait is.
const { prototype } = Mocha.Runnable;
const timeout = prototype.timeout as (this: Mocha.Runnable, ...args: unknown[]) => unknown;

prototype.timeout = function (this: Mocha.Runnable, ...args: unknown[]) {
  const result = timeout.apply(this, args);
  return typeof result === 'number' ? result * slowdownFactor() : result;
} as typeof prototype.timeout;
