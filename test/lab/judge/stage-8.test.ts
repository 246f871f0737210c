import { long } from '../../shared/long.ts';
import { checksOf, raftlineStage, useJudge } from './run-judge.ts';

long.describe("the judge and raftline's stage 8", function () {
  const judge = useJudge(this);

  it('stage 8 passes judge 8', () => judge.expectPass(8, raftlineStage(8), checksOf(8)));
});
