import { expect } from 'chai';
import { CHECKS } from '../../../lab/judge/checks/catalog.ts';
import { long } from '../../shared/long.ts';
import { raftlineStage, useJudge } from './run-judge.ts';

long.describe("the judge and raftline's stage 7", function () {
  const judge = useJudge(this);

  // Stages 6 and 8 run the earlier checks on the same chapters.
  it('stage 7 passes the checks of stage 7', () => {
    const names = CHECKS.filter(({ stage }) => stage === 7).map(({ name }) => name);
    return judge.expectPass(7, raftlineStage(7), names);
  });

  it('stage 7 fails judge 8, since its membership is fixed', async () => {
    const { message } = await judge.expectFailure('add-nodes', raftlineStage(7));
    expect(message).to.include('add-learner').and.include('WRONG_STAGE');
  });
});
