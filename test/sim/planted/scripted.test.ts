import { full } from '../../shared/long.ts';
import { testPlantedBugs } from './planted-bugs.ts';

full.describe('a scenario or a test catches a planted bug', () => testPlantedBugs('scripted'));
