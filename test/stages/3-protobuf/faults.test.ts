import { long } from '../../shared/long.ts';
import { naiveReplication } from '../../shared/naive-replication.ts';

long.describe('naive replication over gRPC:', () => naiveReplication(3));
