import { expect } from 'chai';
import { long } from '../../shared/long.ts';
import { raftlineStage, useJudge } from './run-judge.ts';

long.describe("the judge and raftline's stage 6", function () {
  const judge = useJudge(this);

  // Stage 8 runs all checks on the same chapters. These cover how stage 6 wires them, and the optional check.
  it('stage 6 passes the checks of elections, failover and sessions', () =>
    judge.expectPass(6, raftlineStage(6), ['elections', 'failover', 'deposed-leader', 'exactly-once']));

  it('stage 6 fails judge 7, since its log grows without bound', async () => {
    const { message } = await judge.expectFailure('bounded-disk', raftlineStage(6));
    expect(message).to.match(/has [\d.]+ MB in its data directory/);
  });
});
