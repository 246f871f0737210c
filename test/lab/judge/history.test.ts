import { expect } from 'chai';
import { type ClientOperation, findContradiction } from '../../../lab/judge/history.ts';

type Row = readonly [op: ClientOperation['op'], value: string | null, ok?: boolean];

/** Operations on one key, each after the one before. */
function sequence(...rows: Row[]): ClientOperation[] {
  return rows.map(([op, value, ok = true], index) => {
    return { node: `n${index + 1}`, op, key: '/x', value, start: 10 * index + 1, end: 10 * index + 5, ok };
  });
}

describe("the judge's explanation of a history", () => {
  it('a failed write may take effect later, or never', () => {
    expect(findContradiction(sequence(['set', 'a'], ['set', 'b', false], ['get', 'a']))).to.equal(undefined);
    expect(findContradiction(sequence(['set', 'b', false], ['set', 'a'], ['get', 'b']))).to.equal(undefined);
  });

  it('a stale read may return an old value', () => {
    expect(findContradiction(sequence(['set', 'a'], ['set', 'b'], ['stale get', 'a']))).to.equal(undefined);
  });

  it('a write that a node has applied must not be lost, even if it was never acknowledged', () => {
    const history = sequence(['set', 'a', false], ['stale get', 'a'], ['get', null]);
    const found = findContradiction(history);
    expect(found?.operations).to.deep.equal(history);
    expect(found?.message).to.include('n3 returned null for /x, after n2 had applied "a"');
  });

  it('one outdated read among hundreds of operations is reduced to three', () => {
    const pairs = Array.from({ length: 200 }, (_, index): Row[] => [
      ['set', `v${index}`],
      ['get', `v${index === 120 ? 119 : index}`],
    ]);
    const found = findContradiction(sequence(...pairs.flat()));
    const summary = found?.operations.map(({ op, value }) => `${op} ${value}`);
    expect(summary).to.deep.equal(['set v119', 'set v120', 'get v119']);
    expect(found?.message).to.include('had acknowledged the newer value "v120"');
  });

  it('a value that nobody wrote is a contradiction on its own', () => {
    const found = findContradiction(sequence(['set', 'a'], ['get', 'z']));
    expect(found?.message).to.equal('n2 returned "z" for /x, which no client wrote to that key');
    expect(found?.operations).to.have.length(1);
  });
});
