import { expect } from 'chai';
import type { Command } from '../../../server/state/command-levels.ts';
import { MAX_FEATURE_LEVEL } from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import { ImageReader, serializeStore } from '../../../server/state/image.ts';
import { Store } from '../../../server/state/store.ts';
import { StringPool } from '../../../server/state/string-pool.ts';

function storeWithVersions(): Store {
  const store = new Store();
  const run = (command: object) => expect(apply(store, command as Command)).to.include({ ok: true });
  run({ op: 'upgrade', level: MAX_FEATURE_LEVEL });
  run({ op: 'set-policy', prefix: '/', keepVersions: 10 });
  run({ op: 'session', ttl: 60, at: 0 });
  let seq = 0;
  for (const who of ['ann', 'bob', 'eve'])
    for (const key of ['/a', '/b', '/c'])
      run({ op: 'set', key, value: `written by ${who}`, who, prev: true, session: 1, seq: ++seq });
  return store;
}

const recordsOf = (store: Store) => JSON.parse(JSON.stringify([...serializeStore(store)]));

function load(records: readonly unknown[]): Store {
  const reader = new ImageReader();
  for (const record of records) reader.addRecord(record);
  return reader.finish();
}

describe('the sharing in a loaded image', () => {
  it('kept changes share their attributions as they did before', () => {
    const countIn = ({ versions }: Store) =>
      new Set([...versions.changesFrom({ rev: 0, item: 0 })].map(({ attribution }) => attribution)).size;
    const store = storeWithVersions();
    expect({ saved: countIn(store), loaded: countIn(load(recordsOf(store))) }).to.eql({
      saved: 3,
      loaded: 3,
    });
  });

  it('retained results come before the kept versions that share their strings', () => {
    const tags = recordsOf(storeWithVersions()).map((record: object) => Object.keys(record)[0]);
    expect(tags.lastIndexOf('result')).to.be.within(0, tags.indexOf('change'));
  });

  it('the pool keeps every string as it grows', () => {
    const texts = Array.from({ length: 1_000 }, (_, index) => `a pooled string ${index % 700}`);
    const pooled = [...texts];
    const pool = new StringPool();
    pool.shareAll(pooled);
    expect(pooled).to.deep.equal(texts);
    expect(texts.map(text => pool.find(text))).to.deep.equal(texts);
  });
});
