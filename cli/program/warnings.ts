/* How the CLI prints the findings of the configuration engine, and the warnings of the client library. */
import { WARNING_NAME } from '../../client/errors.ts';
import { describeFindings, type Finding, isNote, ReportedFindings } from '../../config/engine/findings.ts';
import { printError } from './output.ts';

export type FindingPrinter = (findings: Iterable<Finding>) => void;

/**
 * Returns a function that prints findings on standard error. `--quiet` omits the notes, but no warning. A command
 * creates one, which prints each finding once, however often the command reads or plans.
 */
export function findingPrinter(command: string, isQuiet = false): FindingPrinter {
  const reported = new ReportedFindings();
  return findings => {
    const added = reported.add(findings);
    const [notes, warnings] = [added.filter(isNote), added.filter(finding => !isNote(finding))];
    for (const text of describeFindings(isQuiet ? [] : notes, 'cli')) printError(`${command}: ${text}`);
    for (const text of describeFindings(warnings, 'cli')) printError(`${command}: warning: ${text}`);
  };
}

/** Whether Node.js was told to omit some warnings, or to write them to a file. Only its own printer does that. */
function hasWarningOptions(): boolean {
  const { NODE_OPTIONS = '', NODE_REDIRECT_WARNINGS } = process.env;
  const options = [...process.execArgv, NODE_OPTIONS].join(' ');
  return Boolean(NODE_REDIRECT_WARNINGS) || /--(disable[-_]warning|redirect[-_]warnings)/.test(options);
}

/** Prints the library's warnings like the CLI's own. Node.js still prints all others, and none with `--no-warnings`. */
export function printLibraryWarnings(): void {
  const printers = process.listeners('warning');
  if (printers.length === 0 || hasWarningOptions()) return;
  process.removeAllListeners('warning').on('warning', warning => {
    if (warning.name === WARNING_NAME) printError(`warning: ${warning.message}`);
    else for (const print of printers) print(warning);
  });
}
