import { readFileSync } from 'node:fs';

export const IS_UNDER_NPX = process.env.npm_command === 'exec';

/** The program name in suggested commands. Under npx, as in a clone, `raftline` alone may not be on the PATH. */
export const PROGRAM_NAME = IS_UNDER_NPX ? 'npx raftline' : 'raftline';

const POLL_INTERVAL_MS = 250;

/** A script that starts its command in the background, or detaches it. Such a command should outlive npm. */
const DETACHING_SCRIPT = /(^|[^&<>])&([^&>]|$)|\b(nohup|setsid|disown)\b/;

/**
 * Calls `onNpmExit` if npm or npx started this process and exits first. npm runs programs through a shell and forwards
 * signals only to that shell, so this process would otherwise be orphaned. Does nothing for a daemon that a script
 * detached, or on Windows, which delivers signals to every process of a console. Returns whether npm is waiting for
 * this process.
 */
export function endWithNpm(onNpmExit: () => void = () => process.kill(process.pid, 'SIGTERM')): boolean {
  const parent = process.ppid;
  const npm = findNpmAncestor(parent);
  if (npm === undefined) return false;
  const pollTimer = setInterval(() => {
    // A signal kills the shell, which changes our parent pid. If npm itself is killed, the shell survives, so check
    // npm as well.
    if (process.ppid === parent && isAlive(npm)) return;
    clearInterval(pollTimer);
    onNpmExit();
  }, POLL_INTERVAL_MS).unref();
  return true;
}

/** The process id of npm, if `parent` is npm or its shell. */
function findNpmAncestor(parent: number): number | undefined {
  const { npm_lifecycle_script: script, npm_execpath: npm } = process.env;
  if (script === undefined || process.platform === 'win32') return undefined;
  const { command, parentPid } = inspectProcess(parent);
  // Some shells exec the program, which makes npm the direct parent. Its command line is either the process title
  // that it sets (`npm run …`) or the original one, with the path of npm.
  if (command.startsWith('npm ') || (npm !== undefined && command.includes(` ${npm}`))) return parent;
  const isShell = command.includes(` -c ${script}`);
  const unquoted = command.replace(/'[^']*'|"[^"]*"/g, '');
  return isShell && !DETACHING_SCRIPT.test(unquoted) ? parentPid : undefined;
}

/** The command line and the parent of a process; empty if the process has ended. */
function inspectProcess(pid: number): { readonly command: string; readonly parentPid: number } {
  try {
    if (process.platform === 'linux') {
      const command = readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' ');
      const parentPid = /^PPid:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1];
      return { command, parentPid: Number(parentPid) };
    }
    const line = process
      .getBuiltinModule('node:child_process')
      .execFileSync('ps', ['-o', 'ppid=,args=', '-p', String(pid)], { encoding: 'utf8' });
    return { command: line.replace(/^\s*\d+\s+/, '').trimEnd(), parentPid: Number.parseInt(line, 10) };
  } catch {
    return { command: '', parentPid: 0 };
  }
}

/** Whether a process runs. A zombie does not count. */
function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return process.platform !== 'linux' || readFileSync(`/proc/${pid}/cmdline`).length > 0;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM';
  }
}
