import { Raft } from '../../../stages/8-membership/raft.ts';
import { scenariosIn } from '../../shared/scenario-file.ts';

describe('stage 8: scenarios of membership changes', () => {
  scenariosIn(import.meta.url, (beginning, timing, random) => new Raft(beginning, timing, random));
});
