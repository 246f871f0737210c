import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { CachedLoader, RECORDED_RUNS } from '../../../bin/cached-loader.ts';
import { makeScratchDirectory } from '../../shared/scratch.ts';

describe('loading a bundle with the code of earlier runs', () => {
  let directory: string;
  let cache: string;

  const writeBundle = (source: string, name = 'bundle.cjs') => writeFileSync(join(directory, name), source);
  const entryPath = () => join(cache, readdirSync(cache)[0] ?? '');

  /** Loads the bundle, calls one of its functions, and saves the cache. */
  function run(name = 'answer'): unknown {
    const loader = new CachedLoader(cache, 'env');
    const bundle = loader.load(join(directory, 'bundle.cjs')) as Record<string, () => unknown>;
    const result = bundle[name]?.();
    loader.save();
    return result;
  }

  beforeEach(() => {
    directory = makeScratchDirectory();
    cache = join(directory, 'cache');
    mkdirSync(cache);
    writeBundle(`exports.answer = () => 1; exports.other = () => '${'x'.repeat(5_000)}';`);
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  it('adds the functions that a run has called to the cache', () => {
    run();
    const before = readFileSync(entryPath()).length;
    run('other');
    expect(readFileSync(entryPath()).length - before, 'added bytes').to.be.above(5_000);
  });

  it('leaves the cache as it is after the first runs', () => {
    for (let count = 0; count < RECORDED_RUNS; count += 1) run();
    const before = readFileSync(entryPath());
    run('other');
    expect(readFileSync(entryPath())).to.deep.equal(before);
  });

  it('replaces a damaged cache', () => {
    for (let count = 0; count < RECORDED_RUNS; count += 1) run();
    const damaged = readFileSync(entryPath()).fill(0xff, 100);
    writeFileSync(entryPath(), damaged);
    expect(run()).to.equal(1);
    expect(readFileSync(entryPath())).not.to.deep.equal(damaged);
  });

  it('does not use the cache of another bundle of the same length', () => {
    for (const answer of [1, 2]) {
      writeBundle(`exports.answer = () => ${answer};`);
      expect(run()).to.equal(answer);
    }
  });

  it('runs if the cache cannot be written', () => {
    rmSync(cache, { recursive: true });
    expect(run()).to.equal(1);
  });

  it('evaluates a required bundle once, and caches it too', () => {
    writeBundle('module.exports = {};', 'part.cjs');
    writeBundle(`exports.answer = () => require('./part.cjs') === require('./part.cjs');`);
    expect({ isSame: run(), entries: readdirSync(cache).length }).to.deep.equal({ isSame: true, entries: 2 });
  });
});
