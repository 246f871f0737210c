import { long, RUNS_FULL_TESTS } from '../../shared/long.ts';
import { FAULTS_OF_THE_HOST, itRecoversFrom } from './host-check.ts';

/** One fault of a disk, one of the cluster and one of a log. Each starts fourteen more applications. */
const FAULTS_OF_EACH_COMMIT = ['full-cache', 'restore', 'stalled-log'] as const;

long.describe('applications on a host with passing faults', () =>
  itRecoversFrom(RUNS_FULL_TESTS ? FAULTS_OF_THE_HOST : FAULTS_OF_EACH_COMMIT),
);
