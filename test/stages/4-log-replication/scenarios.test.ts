import { Raft } from '../../../stages/4-log-replication/raft.ts';
import { testScenarioFiles } from '../../shared/scenario-file.ts';

describe('stage 4: scenarios of log replication', () => {
  testScenarioFiles(import.meta.url, initialState => new Raft(initialState, 'n1'));
});
