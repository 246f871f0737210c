import { Raft } from '../../../stages/8-membership/raft.ts';
import { testEarlierTerms } from '../../shared/earlier-terms.ts';

testEarlierTerms(8, (...args) => new Raft(...args));
