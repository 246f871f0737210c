import { expect } from 'chai';
import { CLUSTER_STAGES, serverOf } from '../../../lab/servers/programs.ts';
import { full, long, sample } from '../../shared/long.ts';
import { checksOf, useJudge } from '../judge/run-judge.ts';

const programOf = (stage: number) => [process.execPath, serverOf(stage)];

long.describe('the judge and the small servers', function () {
  const judge = useJudge(this);

  for (const stage of sample(CLUSTER_STAGES, 3))
    it(`the server of stage ${stage} passes judge ${stage}`, () =>
      judge.expectPass(stage, programOf(stage), checksOf(stage)));

  full.it(
    'the server of stage 4 fails judge 5, since an isolated follower serves an outdated value',
    async () => {
      const { property } = await judge.expectFailure('stale-reads', programOf(4));
      expect(property).to.equal('Linearizability');
    },
  );
});
