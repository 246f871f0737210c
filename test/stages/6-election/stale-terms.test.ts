import { Raft } from '../../../stages/6-election/raft.ts';
import { testEarlierTerms } from '../../shared/earlier-terms.ts';

testEarlierTerms(6, (...args) => new Raft(...args));
