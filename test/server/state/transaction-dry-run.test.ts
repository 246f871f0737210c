import { expect } from 'chai';
import { ANN, attempt, set, storeWithAnn, txn } from './stores.ts';

describe('the dry run of a transaction', () => {
  it('has the outcome of the real one, and changes nothing', () => {
    const policy = { op: 'set-policy', prefix: '/p/', keepVersions: 1 };
    const store = storeWithAnn({ write: ['/p/'], limits: { keys: 2 } }, policy, set('/p/a'), set('/p/a'));
    const { hash, rev } = store;
    const tryOut = (...writes: object[]) => attempt(store, { ...txn(...writes), by: ANN, dryRun: true });
    const results = [{ mod: rev + 1 }, { mod: rev + 1 }];
    expect(tryOut(set('/p/a'), set('/p/b', '', { ttl: 5 }))).to.deep.include({ ok: true, rev, results });
    expect(tryOut(set('/p/a'), set('/p/b'), set('/p/c')).error).to.include({ code: 'LIMIT_REACHED' });
    expect(tryOut(set('/other')).error).to.include({ code: 'DENIED' });
    expect(store.hash).to.equal(hash);
  });
});
