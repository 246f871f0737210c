import { testShortHistories } from '../../shared/search.ts';

testShortHistories(6);
