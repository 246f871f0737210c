import { expect } from 'chai';
import { full } from '../../shared/long.ts';
import { checksOf, raftlineStage, useJudge } from './run-judge.ts';

full.describe("the judge and raftline's stage 7", function () {
  const judge = useJudge(this);

  it('stage 7 passes judge 7', () => judge.expectPass(7, raftlineStage(7), checksOf(7)));

  it('stage 7 fails judge 8, since its membership is fixed', async () => {
    const { message } = await judge.expectFailure('add-nodes', raftlineStage(7));
    expect(message).to.include('add-learner').and.include('WRONG_STAGE');
  });
});
