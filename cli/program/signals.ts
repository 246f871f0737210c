/* What each signal does to a wrapper: `env`, `lock`, `elect` or `register` with a COMMAND. */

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

/**
 * Keeps the signals for the child from acting on this process while it has no child, as when it waits for a lock.
 * Without a listener, SIGUSR1 opens Node's debugger, and SIGUSR2 ends the process.
 */
export function reserveChildSignals(): void {
  for (const signal of signalsWhere(({ target }) => target === 'child')) process.on(signal, () => {});
}
