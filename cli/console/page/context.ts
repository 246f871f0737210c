import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import { hasPrefix } from '../../../src/wire/binary-key.ts';
import type { Session } from '../api.ts';

/** An unsaved value. `mod` is the mod revision that it is based on, or 0 for a new key. */
export interface Draft {
  readonly value: string;
  readonly mod: number;
  /** The lease that the key had when the edit started. */
  readonly lease?: string | undefined;
}

interface ConsoleState {
  readonly session: Session;
  reloadSession(): void;
  /** Unsaved values by key. They survive navigation but are kept only in memory, because they may contain secrets. */
  readonly drafts: ReadonlyMap<string, Draft>;
  setDraft(key: string, draft: Draft | undefined): void;
  /** Clears the draft that a write was submitted with. Text that was typed while the write was pending is kept. */
  clearSubmittedDraft(key: string, submitted: Draft | undefined): void;
  /** Confirms a completed action, also to screen readers. */
  announce(message: string): void;
}

export const ConsoleContext = createContext<ConsoleState>(undefined as never);

export function useConsole(): ConsoleState {
  return useContext(ConsoleContext);
}

export function isCovered(prefixes: readonly string[], path: string): boolean {
  return prefixes.some(prefix => hasPrefix(path, prefix));
}
