import { expect } from 'chai';
import { type KeptChange, KeptVersions } from '../../../server/state/kept-versions.ts';
import { QuotaUsage } from '../../../server/state/quota-usage.ts';

const ALL = { from: '', to: undefined };
const OWNER = 7;
const ENTRY = { value: 'new', create: 1, mod: 2, version: 2 };

/** A change that was made at the time `10 * rev`, and replaced this value. */
function changeOf(key: string, rev: number, value?: string, fields: Partial<KeptChange> = {}): KeptChange {
  const prev = value === undefined ? undefined : { value, create: 1, mod: 1, version: 1 };
  return { key, rev, item: 0, prev, owner: 0, attribution: { date: 10 * rev, user: undefined }, ...fields };
}

function tableOf(changes: readonly KeptChange[], limit = 9, usage = new QuotaUsage()): KeptVersions {
  const versions = new KeptVersions(usage);
  for (const change of changes) {
    versions.record(change, ENTRY, limit);
    versions.endWrite();
  }
  return versions;
}

const positionsOf = (versions: KeptVersions) =>
  [...versions.changesFrom({ rev: 0, item: 0 })].map(({ key, rev }) => `${key}${rev}`).join(' ');
const stateOf = (versions: KeptVersions) => [positionsOf(versions), versions.bytes, String(versions.digest)];

function trim(versions: KeptVersions, limit: number): { dropped: number; yields: number } {
  const work = versions.trim(ALL, () => limit);
  for (let yields = 0; ; yields += 1) {
    const { done, value } = work.next();
    if (done) return { dropped: value, yields };
  }
}

describe('the accounting of kept versions', () => {
  it('a key and a change take 128 bytes each, besides the strings and the entry of the change', () => {
    const attribution = { date: 0, user: 'ann', message: 'why' };
    const versions = tableOf([changeOf('/a', 1), changeOf('/a', 2, 'value', { attribution })]);
    expect(new KeptVersions(new QuotaUsage(), versions).bytes).to.equal(128 + 152 + 152 + 56 + 24);
    trim(versions, 1);
    expect(versions.bytes).to.equal(128 + 152 + 56 + 24);
  });

  it('a kept value counts toward the bytes of its writer, and a deleted key toward the keys', () => {
    const usage = new QuotaUsage();
    const changes = [changeOf('/ä', 1, 'x'), changeOf('/ä', 2, '€', { owner: OWNER })];
    const versions = tableOf(changes, 9, usage);
    expect(usage.forUser(OWNER)).to.include({ keys: 0, bytes: 6 });
    versions.record(changeOf('/ä', 3, 'x', { owner: OWNER }), undefined, 9);
    versions.record(changeOf('/b', 3, 'x', { item: 1 }), undefined, 9);
    expect(usage.forUser(OWNER)).to.include({ keys: 1, bytes: 10 });
    expect(usage.forUser(0), 'no user').to.include({ keys: 0, bytes: 0 });
    trim(versions, 0);
    expect(usage.forUser(OWNER)).to.include({ keys: 0, bytes: 0 });
  });

  it('the digest covers every part of the kept versions except their times', () => {
    const base = changeOf('/a', 2, 'x');
    const digestAfter = (change: KeptChange, modify: (versions: KeptVersions) => void = () => {}) => {
      const versions = tableOf([change]);
      modify(versions);
      return String(versions.digest);
    };
    const authors = [{ user: 'ann' }, { message: 'why' }].map(fields => ({
      attribution: { ...base.attribution, ...fields },
    }));
    const fields = [
      {},
      { rev: 3 },
      { item: 1 },
      { owner: 1 },
      { prev: undefined },
      { key: '/b' },
      ...authors,
    ];
    const digests = [
      ...fields.map(changed => digestAfter({ ...base, ...changed })),
      digestAfter(base, versions => versions.restore('/a', [base], true, undefined)),
      ...[1, 2].flatMap(rev => [
        digestAfter(base, versions => versions.restore('/a', [base], false, { rev })),
        digestAfter(base, versions => versions.setStart('/', { rev })),
        digestAfter(base, versions => versions.addPurge({ ...ALL, rev })),
      ]),
    ];
    expect(new Set(digests).size).to.equal(digests.length);
    expect(digestAfter({ ...base, attribution: { date: 99, user: undefined } })).to.equal(digests[0]);
    expect(String(tableOf([]).digest)).to.equal('0'.repeat(16));
  });

  it('the digest of kept versions is the same as in release 0.5.0', () => {
    const versions = tableOf([changeOf('/a', 1, 'x'.repeat(1_024)), changeOf('/b', 2)]);
    expect(String(versions.digest)).to.equal('5d62b5083f9df0c2');
  });

  it('a write records one change for each key, which ends as a deletion only if the key does', () => {
    const versions = tableOf([]);
    const isDeletedAfter = (isDeleted: boolean) => {
      versions.record(changeOf('/a', 2, 'x'), isDeleted ? undefined : ENTRY, 9);
      return versions.get('/a')?.isDeleted;
    };
    expect([false, true, false].map(isDeletedAfter)).to.deep.equal([false, true, false]);
    expect(stateOf(versions)).to.deep.equal(stateOf(tableOf([changeOf('/a', 2, 'x')])));
  });

  it('a key that one write creates and sets again keeps its change', () => {
    expect(positionsOf(tableOf([changeOf('/a', 1), changeOf('/a', 1, 'x')]))).to.equal('/a1');
  });

  it('a rollback restores the changes that the write has trimmed, and leaves earlier writes alone', () => {
    const versions = tableOf([changeOf('/a', 1), changeOf('/a', 2, 'x'), changeOf('/b', 3)], 2);
    const before = stateOf(versions);
    versions.record(changeOf('/a', 4, 'y'), undefined, 2);
    expect(positionsOf(versions)).to.equal('/a2 /b3 /a4');
    for (const key of ['/a', '/a', '/b', '/c']) versions.rollBack(key, 4);
    expect(stateOf(versions)).to.deep.equal(before);
  });

  it('a rollback does not bring back versions that were purged before the write', () => {
    const versions = tableOf([changeOf('/a', 1), changeOf('/a', 2, 'x')]);
    trim(versions, 0);
    versions.record(changeOf('/a', 3, 'y'), ENTRY, 9);
    versions.rollBack('/a', 3);
    expect(stateOf(versions)).to.deep.equal(stateOf(tableOf([])));
  });

  it('trimming reports the dropped changes, and remembers the last one across later writes', () => {
    const versions = tableOf([1, 2, 3, 4].map(rev => changeOf(rev < 4 ? '/a' : '/b', rev, 'x')));
    expect([3, 2, 2].map(limit => trim(versions, limit).dropped)).to.deep.equal([0, 1, 0]);
    versions.record(changeOf('/a', 5, 'x'), ENTRY, 9);
    expect(positionsOf(versions)).to.equal('/a2 /a3 /b4 /a5');
    expect(['/a', '/b'].map(key => versions.get(key)?.trimmed)).to.deep.equal([
      { rev: 1, date: 10 },
      undefined,
    ]);
  });

  it('a step of trimming visits 512 keys and dropped changes', () => {
    const yieldsFor = (keys: number, limit: number) =>
      trim(tableOf(Array.from({ length: keys }, (_, rev) => changeOf(`${rev}`, rev + 1))), limit).yields;
    expect([yieldsFor(255, 0), yieldsFor(256, 0), yieldsFor(511, 1), yieldsFor(513, 1)]).to.deep.equal([
      0, 1, 0, 1,
    ]);
  });

  it('the next kept revision is found from any revision', () => {
    const revs = [1, 2, 5, 6, 7, 12, 20];
    const versions = tableOf(revs.map(rev => changeOf(`${rev}`, rev)));
    for (let start = 0; start <= 21; start += 1)
      expect(versions.momentFrom(start)?.rev, `from ${start}`).to.equal(revs.find(rev => rev >= start));
    expect(tableOf([]).momentFrom(5)).to.equal(undefined);
  });

  it('a rebase shifts every revision, even where old and new positions overlap', () => {
    const tableFrom = (rev: number) => {
      const versions = tableOf([changeOf('/a', rev), changeOf('/a', rev + 1), changeOf('/b', rev + 11)], 1);
      versions.setStart('/', { rev });
      versions.addPurge({ ...ALL, rev });
      return versions;
    };
    const rebased = tableFrom(1);
    rebased.rebase(10);
    expect(stateOf(rebased)).to.deep.equal(stateOf(tableFrom(11)));
  });

  it('a rebase shifts the backdated revisions, without searching the neighbours of any change', () => {
    const attribution = { date: 0, user: undefined };
    const versions = tableOf([changeOf('/b', 1), changeOf('/a', 2, 'x', { attribution }), changeOf('/b', 3)]);
    const { momentFrom } = versions;
    let searches = 0;
    versions.momentFrom = rev => {
      searches += 1;
      return momentFrom.call(versions, rev);
    };
    versions.rebase(10);
    expect({
      searches,
      backdated: [...versions.backdatedRevs],
      positions: positionsOf(versions),
    }).to.deep.equal({
      searches: 0,
      backdated: [12],
      positions: '/b11 /a12 /b13',
    });
  });
});

describe('the record of purges', () => {
  const purge = (from: string, to: string | undefined, rev = 1) => ({ from, to, rev });

  it('a purge replaces exactly the earlier purges that it encloses', () => {
    const remains = (older: ReturnType<typeof purge>, newer = purge('b', 'd')) => {
      const versions = tableOf([]);
      for (const each of [older, newer]) versions.addPurge(each);
      return versions.purges.length === 2;
    };
    const outside = [purge('a', 'c'), purge('c', 'e'), purge('c', undefined)];
    expect([purge('b', 'd'), purge('bb', 'c'), ...outside].filter(older => remains(older))).to.deep.equal(
      outside,
    );
    expect(remains(purge('c', 'e'), purge('b', undefined))).to.equal(false);
  });

  it('beyond 256 purges, the two oldest become one that covers both at the later revision', () => {
    const versions = tableOf([]);
    const others = Array.from({ length: 253 }, () => purge('x', 'y', 3));
    for (const each of [purge('a', 'b', 1), purge('c', 'd', 2), ...others]) versions.restorePurge(each);
    versions.addPurge(purge('e', 'f', 4));
    expect([versions.purges.length, versions.purges[0]]).to.deep.equal([256, purge('a', 'b', 1)]);
    versions.addPurge(purge('g', 'h', 5));
    expect([versions.purges.length, versions.purges[0]]).to.deep.equal([256, purge('a', 'd', 2)]);
  });

  it('purges are forgotten with the last policy that keeps versions', () => {
    const versions = tableOf([]);
    for (const prefix of ['/a', '/b']) versions.setStart(prefix, { rev: 1 });
    versions.addPurge(purge('/', '0'));
    const remaining = ['/a', '/b'].map(prefix => {
      versions.setStart(prefix, undefined);
      return [versions.starts.size, versions.purges.length];
    });
    expect(remaining).to.deep.equal([
      [1, 1],
      [0, 0],
    ]);
  });
});
