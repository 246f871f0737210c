import { full } from '../../shared/long.ts';
import { testPlantedBugs } from './planted-bugs.ts';

full.describe('a seed of whole nodes catches a planted bug', () => testPlantedBugs('whole-node seeds'));
