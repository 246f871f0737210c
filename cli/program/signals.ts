/* What each signal does to a wrapper: `env`, `lock`, `elect` or `register` with a COMMAND. */
import { constants } from 'node:os';
import { isatty } from 'node:tty';

export interface SignalRule {
  /**
   * `tree` is the child with its descendants. A signal that controls a server goes to the `child` alone, since it would
   * kill the workers, or mean something else to them.
   */
  readonly target: 'tree' | 'child';
  /** It always asks for a shutdown. After any other signal, the child may run on. */
  readonly isStop?: true;
  /** A terminal sends it to all its foreground processes, so there the child has it already. */
  readonly comesFromTerminal?: true;
}

export const SIGNAL_RULES: ReadonlyMap<NodeJS.Signals, SignalRule> = new Map<NodeJS.Signals, SignalRule>([
  ['SIGINT', { target: 'tree', isStop: true, comesFromTerminal: true }],
  ['SIGTERM', { target: 'tree', isStop: true }],
  ['SIGHUP', { target: 'tree' }],
  ['SIGQUIT', { target: 'tree', comesFromTerminal: true }],
  ['SIGBREAK', { target: 'tree' }],
  ['SIGUSR1', { target: 'child' }],
  ['SIGUSR2', { target: 'child' }],
  ['SIGWINCH', { target: 'child', comesFromTerminal: true }],
]);

export function signalsWhere(matches: (rule: SignalRule) => boolean | undefined): NodeJS.Signals[] {
  return [...SIGNAL_RULES].filter(([, rule]) => matches(rule)).map(([signal]) => signal);
}

/** SIGINT and SIGTERM. */
export const STOP_SIGNALS: readonly NodeJS.Signals[] = signalsWhere(({ isStop }) => isStop);

/** Handles signals until the returned function is called. */
export function handleSignals(
  names: readonly NodeJS.Signals[],
  listener: (name: NodeJS.Signals) => void,
): () => void {
  for (const name of names) process.on(name, listener);
  return () => {
    for (const name of names) process.off(name, listener);
  };
}

/**
 * Calls the listener at the first SIGINT and the first SIGTERM, without changing their effect. It also keeps a signal
 * from getting lost, as happens if the last listener is removed between its arrival and its event.
 */
export function observeStopSignals(listener: (name: NodeJS.Signals) => void): void {
  for (const name of STOP_SIGNALS)
    process.prependOnceListener(name, () => {
      listener(name);
      if (process.listenerCount(name) === 0) dieOfSignal(name);
    });
}

/** Takes the default action of a signal. PID 1 has none, and runs on. */
export function dieOfSignal(name: NodeJS.Signals): void {
  process.removeAllListeners(name).kill(process.pid, name);
}

/**
 * Keeps the signals for the child from acting on this process while it has no child, as when it waits for a lock.
 * Without a listener, SIGUSR1 opens Node's debugger, and SIGUSR2 ends the process.
 */
export function reserveChildSignals(): void {
  for (const signal of signalsWhere(({ target }) => target === 'child')) process.on(signal, () => {});
}

/** The exit status that shells report for a process that was terminated by a signal. */
export function exitCodeForSignal(name: NodeJS.Signals): number {
  return 128 + constants.signals[name];
}

export function isAtTerminal(): boolean {
  return [0, 1, 2].some(fd => isatty(fd));
}

let isInterrupted = false;

/** The exit status after a signal has ended the command, or the wait to start it. */
export function stopBySignal(name: NodeJS.Signals): number {
  isInterrupted ||= name === 'SIGINT' && isAtTerminal();
  return exitCodeForSignal(name);
}

/**
 * Turns the exit status 130 after Ctrl-C into death by SIGINT. A shell reports both as 130, but bash takes an exit to
 * mean that the program has handled the signal, and goes on with its script.
 */
export function dieIfInterrupted(status: number): void {
  if (!isInterrupted || status !== exitCodeForSignal('SIGINT') || process.platform === 'win32') return;
  // Wait for the exit, so that all output is written first.
  process.once('exit', () => dieOfSignal('SIGINT'));
}
