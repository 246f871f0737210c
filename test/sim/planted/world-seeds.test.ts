import { full } from '../../shared/long.ts';
import { testPlantedBugs } from './planted-bugs.ts';

full.describe('a seed of World catches a planted bug', () => testPlantedBugs('world seeds'));
