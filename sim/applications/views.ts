import { isDeepStrictEqual } from 'node:util';
import type { Client } from '../../client/client.ts';
import { type ClientContext, contextsByClient } from '../../client/context/context.ts';
import type { EntryLookup } from '../../client/views/entry-lookup.ts';
import { View } from '../../client/views/view.ts';
import type { Application } from './application.ts';

/** Each account has a prefix of its own, and so a watch of its own. Its key has its name, as in `/accounts/a/a`. */
const ACCOUNTS = ['a', 'b', 'c'] as const;
const MAX_TRANSFERS_IN_A_ROW = 12;
const MAX_AMOUNT = 1_000_000;

const prefixOf = (account: string): string => `/accounts/${account}/`;
const keyOf = (account: string): string => prefixOf(account) + account;

/**
 * Moves random amounts between two of the accounts. Any two transfers have an account in common, so the balances add
 * up to 0 only if they are all of one revision.
 */
export async function transfer(application: Application): Promise<void> {
  const { client, run } = application;
  for (let left = run.rng.between(1, MAX_TRANSFERS_IN_A_ROW); left > 0; left -= 1) {
    const amount = run.rng.between(1, MAX_AMOUNT);
    const accounts = run.rng.shuffled(ACCOUNTS);
    const writes = [amount, -amount].map((by, index) => ({
      op: 'add' as const,
      key: keyOf(accounts[index] ?? ''),
      by,
    }));
    await client.txn({ then: writes });
  }
}

/** Views of several prefixes (docs/guides/settings.md), which observe the accounts of `transfer`. */
export class Views {
  /** The balances that each observer of an application saw last. */
  readonly #balances = new Map<Application, Map<string, readonly number[]>>();

  join(application: Application): void {
    const { client, run, name } = application;
    const balances = new Map<string, readonly number[]>();
    this.#balances.set(application, balances);
    const observe = (observer: string, seen: readonly number[]): void => {
      const isWhole = seen.reduce((sum, balance) => sum + balance) === 0;
      run.check('no view mixes revisions', isWhole, `the ${observer} of ${name} sees ${seen.join(', ')}`);
      run.count('view', `the ${observer} of ${name}`);
      balances.set(observer, seen);
    };
    const settings = client.settings(ACCOUNTS.map(prefixOf), { a: 0, b: 0, c: 0 });
    const observeSettings = () =>
      observe(
        'settings',
        ACCOUNTS.map(account => settings[account]),
      );
    observeSettings();
    settings.$onChange(observeSettings);
    void followChangingNames(application, seen => observe('template', seen));
  }

  /** Returns a function that names the observers which do not have the present balances. */
  async trackCatchUp(auditor: Client): Promise<() => string[]> {
    const expected = (await auditor.getMany(ACCOUNTS.map(keyOf))).map(({ value }) => Number(value));
    return () =>
      [...this.#balances].flatMap(([{ name, state }, balances]) =>
        ['settings', 'template']
          .filter(observer => state === 'running' && !isDeepStrictEqual(balances.get(observer), expected))
          .map(observer => `the ${observer} of ${name}`),
      );
  }
}

/** Reads as `render --watch` does: the first balance decides whether the others are read by key or by prefix. */
async function followChangingNames(
  { client, run, name }: Application,
  observe: (balances: readonly number[]) => void,
): Promise<void> {
  const view = new View(contextsByClient.get(client) as ClientContext, { subject: 'the accounts' });
  let hasChanged = true;
  let wake = (): void => {};
  let rev = 0;
  view.onChange(() => {
    run.check('a view never goes back', view.rev >= rev, `${name} is at ${view.rev} after ${rev}`);
    rev = view.rev;
    hasChanged = true;
    wake();
  });
  const readBalances = (entriesOf: EntryLookup): number[] => {
    hasChanged = false;
    const balanceOf = (account: string, byKey: boolean): number => {
      const entries = entriesOf(byKey ? { key: keyOf(account) } : { prefix: prefixOf(account) });
      return Number(entries?.get(keyOf(account))?.value ?? 0);
    };
    const first = balanceOf('a', true);
    return [first, balanceOf('b', first % 4 === 0), balanceOf('c', first % 3 === 0)];
  };
  try {
    for (;;) {
      observe((await view.load(readBalances)).result);
      if (hasChanged) continue;
      await new Promise<void>(resolve => {
        wake = resolve;
      });
    }
  } catch {
    if (view.failure !== undefined) run.fail(`the view of ${name}`, view.failure);
  }
}
