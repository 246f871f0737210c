import { readFileSync } from 'node:fs';

/** The text of a file that may be missing or unreadable, such as a state file or one in /proc; empty in that case. */
export function readOptionalFile(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}

/** The fields of /proc/PID/stat, starting with the process state (see proc(5)). Empty if there is no such file. */
export function readProcessStat(pid: number | string): string[] {
  const stat = readOptionalFile(`/proc/${pid}/stat`);
  // The name of the process is in parentheses, and may contain any character.
  return stat === '' ? [] : stat.slice(stat.lastIndexOf(')') + 2).split(' ');
}
