import { expect } from 'chai';
import { flatten } from '../../../config/document/flatten.ts';
import { type ConfigMap, treeOf } from '../../../config/document/tree.ts';
import { exactViolations } from '../../../config/schema/exact-validation.ts';
import type { KeyView } from '../../../config/schema/key-view.ts';
import { Store } from '../../../server/state/store.ts';
import { keyViewOf } from '../../../server/state/validate.ts';
import { runToCompletion } from '../../../server/state/work.ts';

const POLICY = {
  prefix: '/app/db/',
  schema: JSON.stringify({ properties: { port: { type: 'integer' } } }),
  isStandard: true,
};

/** The keys of an import, with its outlines. */
function imported(prefix: string, document: object): [key: string, value: string][] {
  const { values } = flatten(treeOf(document) as ConfigMap);
  return [...values].map(([path, value]) => [prefix + path, value]);
}

/** Validates a write of `written` over `stored`, and records which keys and prefixes that reads. */
function validate(stored: readonly [string, string][], written: readonly [string, string][]) {
  const reads: string[] = [];
  const viewOf = (entries: readonly [string, string][]): KeyView => {
    const store = new Store();
    for (const [key, value] of entries) store.put(key, value);
    const view = keyViewOf(store);
    return {
      get(key) {
        reads.push(key);
        return view.get(key);
      },
      entriesWithPrefix(prefix) {
        reads.push(prefix);
        return view.entriesWithPrefix(prefix);
      },
    };
  };
  const keys = written.map(([key]) => key);
  const change = { before: viewOf(stored), after: viewOf([...stored, ...written]), keys };
  return { violations: runToCompletion(exactViolations(POLICY, change)), reads };
}

describe('exact validation', () => {
  it('reads nothing of the other documents that a write changes', () => {
    const written = [...imported('/app/db/', { port: 1 }), ...imported('/app/web/', { port: '80' })];
    const { violations, reads } = validate([], written);
    expect(violations).to.deep.equal([]);
    expect(reads).to.include('/app/db/port');
    expect(reads.filter(key => key.startsWith('/app/web/'))).to.deep.equal([]);
  });

  it('checks an unchanged key again if an outline gives it another type', () => {
    const outlines = imported('/app/db/', { port: '1' }).filter(([key]) => key !== '/app/db/port');
    const { violations } = validate(imported('/app/db/', { port: 1 }), outlines);
    expect(violations.map(({ key }) => key)).to.deep.equal(['/app/db/port']);
  });
});
