import { Raft } from '../../../stages/7-compaction/raft.ts';
import { testEarlierTerms } from '../../shared/earlier-terms.ts';

testEarlierTerms(7, (...args) => new Raft(...args));
