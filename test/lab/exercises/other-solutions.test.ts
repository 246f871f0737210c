import { describeSolutions } from './chapter-attempts.ts';
import { OTHER_SOLUTIONS } from './other-solutions.ts';

describeSolutions('a solution with other choices', OTHER_SOLUTIONS);
