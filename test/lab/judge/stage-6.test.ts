import { expect } from 'chai';
import { full } from '../../shared/long.ts';
import { checksOf, raftlineStage, useJudge } from './run-judge.ts';

full.describe("the judge and raftline's stage 6", function () {
  const judge = useJudge(this);

  it('stage 6 passes judge 6, with sessions', () =>
    judge.expectPass(6, raftlineStage(6), [...(checksOf(6) ?? []), 'exactly-once']));

  it('stage 6 fails judge 7, since its log grows without bound', async () => {
    const { message } = await judge.expectFailure('bounded-disk', raftlineStage(6));
    expect(message).to.match(/has [\d.]+ MB in its data directory/);
  });
});
