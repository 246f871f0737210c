import { Raft } from '../../../stages/5-heartbeats/raft.ts';
import { testScenarioFiles } from '../../shared/scenario-file.ts';

describe('stage 5: scenarios of heartbeats', () => {
  testScenarioFiles(import.meta.url, (initialState, timing) => new Raft(initialState, timing, 'n1'));
});
