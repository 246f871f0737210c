import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect } from 'chai';
import { History, UNBOUNDED_HISTORY } from '../../../server/state/history.ts';
import { newEntry } from '../../../src/kv/keyspace.ts';

/** Adds a revision that creates a key with a large value, which only the history then holds. */
function addLargeValue(history: History): WeakRef<object> {
  const entry = newEntry('x'.repeat(100_000), 1, 1, 1);
  history.add([{ key: '/a', entry, prev: undefined }]);
  return new WeakRef(entry);
}

describe('the memory of the history', () => {
  it('a compacted revision does not keep the large value that it wrote', async () => {
    const history = new History(UNBOUNDED_HISTORY);
    const entry = addLargeValue(history);
    history.compactThrough(1);
    await setImmediate(); // a WeakRef holds its target until the end of the current task
    setFlagsFromString('--expose-gc');
    runInNewContext('gc')();
    expect([history.compacted, entry.deref() === undefined]).to.eql([1, true]);
  });
});
