import { full } from '../../shared/long.ts';
import { FAULTS_OF_THE_CLUSTER, itRecoversFrom } from './host-check.ts';

full.describe('applications whose cluster or credentials have passing faults', () =>
  itRecoversFrom(FAULTS_OF_THE_CLUSTER),
);
