import { apply } from '../../../server/state/commands.ts';
import { Store } from '../../../server/state/store.ts';
import type { KeyWrite } from '../../../src/wire/ops.ts';
import { NaiveReplication } from '../../../stages/2-naive-replication/naive-replication.ts';
import { itReacts, listOf, nodeIds } from '../../shared/reactions.ts';

describe('stage 2: acknowledging a write (exercise 2/majority)', () => {
  const describeOutcome = (isDone: boolean) =>
    isDone ? 'replies to the client' : 'keeps the client waiting';
  for (const [size, writers, isDone] of [
    [5, ['n2'], false],
    [5, ['n2', 'n3'], true],
    [4, ['n2'], false],
    [4, ['n2', 'n3'], true],
    [3, ['n2'], true],
    [7, ['n2', 'n3'], false],
  ] as const) {
    itReacts(
      `${writers.length + 1} of ${size} nodes are ${isDone ? 'a' : 'no'} majority`,
      {
        state: `n1 leads ${size} nodes, and has sent a write to its followers`,
        message: `"replicated" from ${listOf(writers)}`,
        expected: describeOutcome(isDone),
      },
      () => {
        const followers = nodeIds(size).slice(1);
        const store = new Store();
        const replication = new NaiveReplication<KeyWrite>({
          store,
          apply: write => apply(store, write),
          followers,
          send: () => true,
        });
        let hasReplied = false;
        replication.propose({ op: 'set', key: '/k', value: 'v' }, () => {
          hasReplied = true;
        });
        for (const id of writers) replication.step(id, { type: 'replicated', number: 1 });
        return describeOutcome(hasReplied);
      },
    );
  }
});
