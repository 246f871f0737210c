import { describeSolutions } from './chapter-attempts.ts';
import { PLAIN_SOLUTIONS } from './plain-solutions.ts';

describeSolutions('a solution without our optimisations', PLAIN_SOLUTIONS);
