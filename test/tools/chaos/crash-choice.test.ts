import { expect } from 'chai';
import { samplePoints, selectCrashPoints } from '../../../tools/chaos/crash-choice.ts';
import { Random } from '../../../tools/shared/random.ts';

describe('choosing crash points', () => {
  it('a short sequence of identical disk operations gets a crash point at every operation', () => {
    const operations = [
      'write a',
      'sync a',
      'write a',
      'sync a',
      ...Array.from({ length: 8 }, () => 'write b'),
    ];
    expect(selectCrashPoints(operations, new Random(1))).to.deep.equal(
      operations.map((_, index) => index + 1),
    );
  });

  it('a long sequence of identical disk operations gets crash points at both ends and a sample in between', () => {
    const operations = ['sync a', ...Array.from({ length: 300 }, () => 'write b'), 'sync b'];
    const points = selectCrashPoints(operations, new Random(1));
    expect(points).to.include.members([1, 2, 3, 300, 301, 302]);
    expect(points.length).to.be.within(7, 30);
    expect(points).to.deep.equal([...new Set(points)].sort((a, b) => a - b));
  });

  it('the requested number of points is chosen, and equal seeds choose equal points', () => {
    const points = Array.from({ length: 40 }, (_, index) => index + 1);
    const draw = () => samplePoints(points, new Random(7), 5);
    expect(draw()).to.have.length(5);
    expect(draw()).to.deep.equal(draw());
    expect(samplePoints(points, new Random(7))).to.deep.equal(points);
  });
});
