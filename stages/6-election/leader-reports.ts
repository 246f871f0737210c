import type { State } from '../../src/raft/state.ts';

/** Returns a function that prints a line whenever the term or the leader has changed since its last call. */
export function leaderReporter(state: State): () => void {
  let lastReport = '';
  return () => {
    const { id, term, leader } = state;
    const role = leader === id ? 'is the leader' : leader === null ? 'knows no leader' : `follows ${leader}`;
    const report = `${role} in term ${term}\n`;
    if (report !== lastReport) process.stdout.write(report);
    lastReport = report;
  };
}
