import { expect } from 'chai';
import { ExcusedTime } from '../../../client/encryption/excused-time.ts';
import { localError } from '../../../client/errors.ts';
import { ManualClock } from '../../server/replica/fake-node.ts';

describe('the time that is excused for encryption', () => {
  let clock: ManualClock;
  let time: ExcusedTime;
  const startBatch = () => void time.duringBatch(() => new Promise(() => {}));

  beforeEach(() => {
    clock = new ManualClock();
    time = new ExcusedTime({ awakeClock: clock });
    clock.time = 1_000;
  });

  it('begins with the oldest batch, although a later one has started during its read', async () => {
    startBatch();
    clock.time += 150;
    startBatch();
    clock.time += 50;
    await time.afterRead(Promise.resolve());
    expect({ first: time.take(), second: time.take() }).to.eql({ first: 200, second: 0 });
  });

  it('leaves out the wait for a read that no node has answered', async () => {
    startBatch();
    clock.time += 500;
    await time.afterRead(Promise.reject(localError('TIMEOUT', '', { op: 'range' }))).catch(() => {});
    startBatch();
    expect(time.take()).to.equal(0);
  });
});
