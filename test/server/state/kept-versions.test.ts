import { expect } from 'chai';
import type { Command } from '../../../server/state/command-levels.ts';
import { apply, startLongCommand } from '../../../server/state/commands.ts';
import { NO_HISTORY, UNBOUNDED_HISTORY } from '../../../server/state/history.ts';
import { rebaseForNewCluster } from '../../../server/state/new-cluster.ts';
import { Store } from '../../../server/state/store.ts';
import { NEW_CLUSTER_OFFSET } from '../../../src/wire/limits.ts';
import { addsData } from '../../../src/wire/ops.ts';
import { IS_MUTATION_RUN, long } from '../../shared/long.ts';
import { applyLikeNode, startLog } from '../../sim/generated-log.ts';
import { reload } from './reload.ts';
import { fill, read, set, storeAfter, txn, write, yieldsOf } from './stores.ts';

const keep = (prefix: string, keepVersions: number) => ({ op: 'set-policy', prefix, keepVersions });
const remove = (key: string, fields: object = {}) => ({ op: 'remove', key, ...fields });
const compacted = (store: Store) => write(store, { op: 'compact', rev: store.rev });

/** The keys from `key` to `to` at a revision, or the error. */
function stateAt(store: Store, rev: number, key = '/p/', to = '/p0'): string {
  const { entries, count, error } = read(store, { op: 'range', key, ...(to !== '' && { to }), rev });
  if (error !== undefined) return `${error.code} ${error.compacted}`;
  expect(count).to.equal(entries.length);
  return entries.map(({ key, value }: { key: string; value: string }) => `${key}=${value}`).join(' ');
}

function changesOf(store: Store, query: object): { rev: number; key?: string; value?: string }[] {
  const changes = [];
  let after: string | undefined;
  do {
    const page = read(store, { op: 'changes', ...query, after });
    changes.push(...page.changes.filter(({ type }: { type: string }) => type !== 'access'));
    after = page.next ?? undefined;
  } while (after !== undefined);
  return changes;
}

describe('kept versions', () => {
  it('a key keeps its last changes with time, user and message, beyond compaction and snapshots', () => {
    const store = storeAfter(
      keep('/p/', 2),
      set('/p/a', '1'),
      set('/p/a', '2', { at: 100, epoch: 1_000, who: 'ann', message: 'why' }),
      set('/other'),
      remove('/p/a', { at: 200, who: 'bob' }),
    );
    const expected = changesOf(store, { key: '/p/a' }).slice(1);
    expect(expected[0]).to.include({ time: '1970-01-01T00:00:01.100Z', user: 'ann', message: 'why' });
    for (const copy of [compacted(store), reload(store)])
      for (const target of [{ key: '/p/a' }, { prefix: '/p/' }, {}])
        expect(changesOf(copy, target)).to.deep.equal(expected);
  });

  it('a range at a past revision is complete, or fails as compacted', () => {
    const store = storeAfter(set('/p/a', '0'), set('/p/b', '1'), keep('/p/', 2));
    compacted(write(store, set('/p/a', '4'), remove('/p/b'), set('/p/c', '6'), set('/other')));
    expect([1, 2, 4, 5, 6].map(rev => stateAt(store, rev))).to.deep.equal([
      'COMPACTED 2',
      '/p/a=0 /p/b=1',
      '/p/a=4 /p/b=1',
      '/p/a=4',
      '/p/a=4 /p/c=6',
    ]);
    expect(stateAt(store, 4, '/p/', '/q'), 'beyond the policy').to.equal('COMPACTED 7');
    compacted(write(store, set('/p/a', '8'), set('/p/a', '9')));
    expect(stateAt(store, 3), 'a trimmed key').to.equal('COMPACTED 4');
    expect(stateAt(store, 3, '/p/b', ''), 'another key').to.equal('/p/b=1');
    expect(read(store, { op: 'changes', prefix: '/p/' }).oldest.rev).to.equal(4);
  });

  it('a time resolves to a revision after the history is compacted', () => {
    const at = (ms: number) => ({ at: ms, epoch: 0 });
    const store = storeAfter({ ...keep('/p/', 5), ...at(1_000) }, set('/p/a', '2', at(2_000)));
    compacted(write(store, set('/p/a', '3', at(3_000)), set('/other', 'x', at(4_000))));
    const pageSince = (ms: number) =>
      read(store, { op: 'changes', prefix: '/p/', since: new Date(ms).toISOString() });
    expect([1_500, 2_500, 3_500, 4_500].map(ms => pageSince(ms).before.rev)).to.deep.equal([0, 2, 3, 4]);
    expect(pageSince(2_500).changes.map(({ rev }: { rev: number }) => rev)).to.deep.equal([3]);
    expect(pageSince(500).before.time, 'before the policy').to.equal('1970-01-01T00:00:01.000Z');
  });

  it('paging through changes misses none when the history is compacted between two pages', () => {
    const store = storeAfter(keep('/p/', 5), txn(set('/p/c'), set('/other'), set('/p/a'), set('/p/b')));
    const query = { op: 'changes', prefix: '/p/', from: 2, limit: 2 };
    const { next } = read(store, query);
    const { changes } = read(compacted(store), { ...query, after: next });
    expect(changes.map(({ key }: { key: string }) => key)).to.deep.equal(['/p/b']);
  });

  it('the longest prefix sets the number, and lowering or removing it frees the memory', () => {
    const writes = ['1', '2', '3'].flatMap(value => [set('/p/a', value), set('/p/in/a', value)]);
    const store = compacted(storeAfter(keep('/p/', 3), keep('/p/in/', 1), ...writes));
    const counts = () => ['/p/a', '/p/in/a'].map(key => changesOf(store, { key }).length);
    expect(counts()).to.deep.equal([3, 1]);
    write(store, keep('/p/', 2));
    expect(counts()).to.deep.equal([2, 1]);
    write(store, { op: 'remove-policy', prefix: '/p/' });
    expect(counts()).to.deep.equal([0, 1]);
    expect(store.memory.versions).to.be.above(0);
    expect(write(store, { op: 'remove-policy', prefix: '/p/in/' }).memory.versions).to.equal(0);
  });

  it('a rejected transaction, and a key that a transaction creates and removes, keep nothing', () => {
    const store = storeAfter(keep('/p/', 1), set('/p/a', '1'), set('/p/a', '2'));
    const { hash, memory } = store;
    const failing = txn(set('/p/a', '3'), remove('/p/a'), set('/p/b'), set('/p/c', '', { keep: 'both' }));
    expect(apply(store, failing as Command).ok).to.equal(false);
    expect(store.hash).to.equal(hash);
    expect(write(store, txn(set('/p/b'), remove('/p/b'))).memory.versions).to.equal(memory.versions);
  });

  it('the hash covers the kept values and their messages', () => {
    const hashOf = (value: string, message: string) =>
      storeAfter(keep('/p/', 2), set('/p/a', value, { message }), set('/p/a', 'last')).hash;
    expect(new Set([hashOf('1', 'a'), hashOf('2', 'a'), hashOf('1', 'b')]).size).to.equal(3);
  });

  it('a restore shifts the revisions of kept versions like those of the history', () => {
    const store = compacted(storeAfter(keep('/p/', 1), set('/p/a', '1'), set('/p/a', '2'), set('/p/b', '3')));
    rebaseForNewCluster(store);
    const restored = reload(store);
    expect(stateAt(restored, NEW_CLUSTER_OFFSET + 2)).to.equal('/p/a=1');
    expect(stateAt(restored, 2)).to.equal(`COMPACTED ${NEW_CLUSTER_OFFSET + 2}`);
  });

  it('a user at the quota can remove a key, but only an administrator can purge it, which is audited', () => {
    const by = 1;
    const store = storeAfter(
      { op: 'set-role', role: 'app', write: ['/p/'], limits: { keys: 1, bytes: 28 } },
      { op: 'set-user', user: 'ann', roles: ['app'] },
      { op: 'set-user', user: 'root', hash: 'h', all: true },
      keep('/p/', 5),
      { op: 'access', on: true, by: 0 },
    );
    const resultOf = (command: object) => {
      const outcome = apply(store, { ...command, by } as Command);
      return outcome.ok ? 'ok' : `${outcome.error.code} ${outcome.error.resource}`;
    };
    const put = set('/p/a', '0123456789');
    expect([put, put, put, remove('/p/a'), set('/p/b')].map(resultOf)).to.deep.equal([
      ...['ok', 'ok', 'LIMIT_REACHED bytes'],
      ...['ok', 'LIMIT_REACHED keys'],
    ]);
    expect(reload(store).quotaUsage.forUser(by)).to.include({ keys: 1, bytes: 28 });
    const purge = { op: 'purge', key: '/p/a' } as const;
    expect(resultOf(purge)).to.equal('DENIED undefined');
    const rev = store.rev + 1;
    for (const purged of [3, 0]) expect(apply(store, { ...purge, by: 2 })).to.include({ rev, purged });
    const record = { rev, op: 'purge', user: 'root', about: 'key /p/a' };
    expect(reload(store).accessLog.rights.at(-1)).to.include(record);
    expect(resultOf(set('/p/b'))).to.equal('ok');
  });

  it('a compacted range names the key that lost its version, or its part that was purged', () => {
    const writes = [set('/p/a'), set('/p/b', '1'), set('/p/b', '2'), set('/p/b', '3')];
    const store = compacted(storeAfter(set('/other'), keep('/p/', 1), ...writes));
    const errorAt = (rev: number, key = '/p/') => read(store, { op: 'range', key, to: '/p0', rev }).error;
    expect(errorAt(4)).to.include({ code: 'COMPACTED', key: '/p/b' }).and.not.have.property('to');
    expect(errorAt(0), 'before the policy').not.to.have.property('key');
    compacted(write(store, { op: 'purge', prefix: '/' }));
    expect(errorAt(5, '/p/a')).to.include({ key: '/p/a', to: '/p0' });
  });

  it('the writes that free kept versions are accepted while the memory is full', () => {
    for (const op of ['purge', 'set-policy', 'remove-policy'] as const)
      expect(addsData({ op, prefix: '/p/' }), op).to.equal(false);
  });

  long.unless(IS_MUTATION_RUN)(
    'a purge makes earlier revisions unknown for its range only, however many purges follow',
    () => {
      const store = storeAfter(keep('/p/', 2), set('/p/a', '1'), set('/p/z', '1'), remove('/p/a'));
      compacted(write(store, { op: 'purge', key: '/p/a' }, set('/p/z', '2')));
      expect([stateAt(store, 3), stateAt(store, 3, '/p/z', '')]).to.deep.equal(['COMPACTED 4', '/p/z=1']);
      for (let index = 0; index < 300; index += 1)
        write(store, set(`/p/b${index}`), remove(`/p/b${index}`), { op: 'purge', key: `/p/b${index}` });
      const copy = reload(compacted(store));
      expect(copy.versions.purges).to.have.length(256);
      expect(stateAt(copy, 3, '/p/a', '')).to.match(/^COMPACTED/);
      expect(stateAt(copy, 3, '/p/z', '')).to.equal('/p/z=1');
    },
  );

  long.unless(IS_MUTATION_RUN)(
    'discarding many versions runs in steps, and leaves an earlier copy intact',
    () => {
      const store = fill(storeAfter(keep('/', 1)), 2_100);
      const copy = new Store(store);
      expect(yieldsOf(startLongCommand(store, { op: 'purge', prefix: '/' }))).to.be.above(4);
      expect(store.memory.versions).to.equal(0);
      expect(changesOf(compacted(copy), { limit: 10_000 })).to.have.length(2_100);
    },
  );

  long.unless(IS_MUTATION_RUN)(
    'for random commands, a node without history reads what one with the whole history reads, or fails',
    () => {
      const { model, generator } = startLog({ seed: 5, length: 1_000 });
      const [full, bare] = [new Store(undefined, UNBOUNDED_HISTORY), new Store(undefined, NO_HISTORY)];
      let comparedReads = 0;
      for (let index = 0; index < 1_000; index += 1) {
        const command = generator.next();
        if (command.op === 'compact') continue;
        model.apply(command);
        for (const store of [full, bare]) applyLikeNode(store, command);
        const query = { ...generator.requests.keyRead(), rev: Math.max(0, full.rev - 1 - (index % 5)) };
        if (query.op !== 'range') continue;
        const reply = read(bare, query, 0);
        if (!reply.ok) continue;
        // Only the history has every leased entry.
        const { entries } = read(full, { op: 'range', key: query.key, to: query.to, rev: query.rev }, 0);
        if (entries.some(({ lease }: { lease?: number }) => lease !== undefined)) continue;
        // The warning that leased entries may be missing also covers those that the range does not contain.
        const { omitsLeased, ...fields } = reply;
        expect(fields).to.deep.equal(read(full, query, 0));
        comparedReads += 1;
      }
      expect(bare.hash).to.equal(full.hash);
      expect(comparedReads).to.be.above(10);
    },
  );
});
