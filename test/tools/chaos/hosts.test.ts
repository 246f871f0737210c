import { long, RUNS_FULL_TESTS } from '../../shared/long.ts';
import { FAULTS_OF_THE_HOST, itRecoversFrom } from './host-check.ts';

/** Each fault starts fourteen more applications. After this one, each of them has to recover. */
const FAULTS_OF_EACH_COMMIT = ['restore'] as const;

long.describe('applications on a host with passing faults', () =>
  itRecoversFrom(RUNS_FULL_TESTS ? FAULTS_OF_THE_HOST : FAULTS_OF_EACH_COMMIT),
);
