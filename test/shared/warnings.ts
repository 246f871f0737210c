import { addEventsListener, printErrorSync } from '../../server/ports/events.ts';

/** These events are always allowed: a node polls for them only while a listener like the one below exists. */
const POLLED_EVENTS = ['no-leader', 'attention'];

/**
 * Declares the events that the tests of a suite provoke on purpose in the nodes of this process. They are not printed;
 * any other warning or error still is.
 */
export function allowWarnings(...expected: readonly string[]): void {
  let removeListener = () => {};
  before(() => {
    removeListener = addEventsListener(({ event, level, message }) => {
      if (level !== 'info' && ![...POLLED_EVENTS, ...expected].includes(event))
        printErrorSync(`raftline: ${event}: ${message}`);
    });
  });
  after(() => removeListener());
}

/**
 * Collects the process warnings that the tests of a suite provoke on purpose, as `name: message`. Warnings that do not
 * match are printed as usual.
 */
export function collectProcessWarnings(expected: RegExp): string[] {
  const warnings: string[] = [];
  let printers: NodeJS.WarningListener[] = [];
  const onWarning = (warning: Error) => {
    const line = `${warning.name}: ${warning.message}`;
    if (expected.test(line)) warnings.push(line);
    else for (const print of printers) print(warning);
  };
  before(() => {
    printers = process.listeners('warning');
    process.removeAllListeners('warning').on('warning', onWarning);
  });
  after(() => {
    process.off('warning', onWarning);
    for (const print of printers) process.on('warning', print);
  });
  return warnings;
}
