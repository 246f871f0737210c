import { Raft } from '../../../stages/6-election/raft.ts';
import { testScenarioFiles } from '../../shared/scenario-file.ts';

describe('stage 6: scenarios of elections', () => {
  testScenarioFiles(import.meta.url, (beginning, timing, random) => new Raft(beginning, timing, random));
});
