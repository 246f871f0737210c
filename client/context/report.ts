import { describeFindings, type Finding } from '../../config/engine/findings.ts';
import { closestMatch } from '../../src/text/suggestions.ts';
import { excerpt } from '../../src/wire/text.ts';
import { warn } from '../connection/notifications.ts';
import { OPTION_NAMES } from '../options.ts';

/** How the library reports findings: as process warnings. The CLI and the console pass their own function instead. */
export function warnOfFindings(findings: Iterable<Finding>): void {
  for (const text of describeFindings(findings, 'library')) warn(text);
}

/** The options of `cached`, `services` and `settings`. Like the others, they may be in an object that several calls share. */
const VIEW_OPTION_NAMES = ['cacheFile', 'keepLast', 'onInvalid', 'required', 'validate'];
const warnedOptions = new Set<string>();

/** For the methods that have always accepted unknown options. Warns once for each method and name. */
export function warnOfUnknownOptions(
  method: string,
  options: object | undefined,
  known: readonly string[] = [...VIEW_OPTION_NAMES, ...Object.keys(OPTION_NAMES)],
): void {
  // A method that is the callback of `map` or `forEach` gets an index or a key in this place.
  if (typeof options !== 'object') return;
  for (const [name, value] of Object.entries(options ?? {})) {
    const problem = `${method} ignores the unknown option ${excerpt(name)}`;
    if (known.includes(name) || value === undefined || warnedOptions.has(problem)) continue;
    warnedOptions.add(problem);
    const meant = closestMatch(name, known);
    warn(meant === undefined ? `${problem}; remove it` : `${problem}; did you mean "${meant}"?`);
  }
}
