/* Puts the learner's file in the place of the original, in the thread of the tests and in each server that they start. */
import { readFileSync } from 'node:fs';
import { replaceSources } from '../../sim/mutants/loader.ts';

replaceSources(JSON.parse(readFileSync(process.env.LEARNERS_SOURCES ?? '', 'utf8')));
