import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join } from 'node:path';
import { DEFAULT_ADDRESS } from './command-spec.ts';
import { readOptionalFile } from './optional-file.ts';

/** The path of a per-user state file. */
export function statePath(name: string): string {
  const { XDG_STATE_HOME, LOCALAPPDATA } = process.env;
  const defaultStateHome =
    (process.platform === 'win32' && LOCALAPPDATA) || join(homedir(), '.local', 'state');
  return join(XDG_STATE_HOME || defaultStateHome, 'raftline', name);
}

/**
 * Saves the addresses of a lab that uses the default ports, so that commands without `--address` can fail over when the
 * first node is down. Best effort. Returns a function that removes the file.
 */
export function saveLabAddresses(addresses: readonly string[]): () => void {
  const path = statePath('lab.json');
  const text = JSON.stringify({ pid: process.pid, addresses });
  try {
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
    writeFileSync(path, text, { mode: 0o600 });
  } catch {
    return () => {};
  }
  return () => {
    if (readOptionalFile(path) === text) rmSync(path, { force: true });
  };
}

/** The default addresses: the nodes of the lab on the default ports while it runs, or else the default address. */
export function defaultAddresses(): string {
  try {
    const { pid, addresses } = JSON.parse(readOptionalFile(statePath('lab.json')));
    process.kill(pid, 0); // throws if the lab has ended without removing the file
    const isLab = addresses.includes(DEFAULT_ADDRESS) && addresses.every(isLoopback);
    return isLab ? addresses.join(',') : DEFAULT_ADDRESS;
  } catch {
    return DEFAULT_ADDRESS;
  }
}

function isLoopback(address: unknown): boolean {
  return /^127\.\d+\.\d+\.\d+:\d+$/.test(String(address));
}
