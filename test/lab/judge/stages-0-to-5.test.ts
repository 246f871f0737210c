import { expect } from 'chai';
import { full, long, sample } from '../../shared/long.ts';
import { checksOf, raftlineStage, useJudge } from './run-judge.ts';

long.describe("the judge and raftline's stages 0 to 5", function () {
  const judge = useJudge(this);

  for (const stage of sample([0, 2, 4, 5], 2))
    it(`stage ${stage} passes judge ${stage}`, () =>
      judge.expectPass(stage, raftlineStage(stage), checksOf(stage)));

  full.it('stage 0 fails judge 2, since it cannot form a cluster', async () => {
    const { property, output } = await judge.expectFailure('replication', raftlineStage(0));
    expect(property).to.equal('Startup');
    expect(JSON.stringify(output)).to.include('runs one node');
  });

  full.it('stage 2 fails judge 4, since a minority applies a write', async () => {
    const { property, message } = await judge.expectFailure('majority', raftlineStage(2));
    expect(property, message).to.equal('Commit by majority');
  });

  full.it('stage 4 fails judge 5, since an isolated follower serves an outdated value', async () => {
    const { property, operations } = await judge.expectFailure('stale-reads', raftlineStage(4));
    expect(property).to.equal('Linearizability');
    expect(operations.map(({ op }) => op)).to.deep.equal(['set', 'set', 'get']);
  });

  full.it('stage 5 fails judge 6, since nobody replaces the leader', async () => {
    const { message } = await judge.expectFailure('failover', raftlineStage(5));
    expect(message).to.match(/^none of n[23], n[23] became leader/);
  });
});
