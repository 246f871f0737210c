import { hostileInputSuite } from '../../../shared/hostile.ts';
import { forkNode } from '../../../shared/nodes.ts';

hostileInputSuite({ name: 'stage 0', start: () => forkNode(0) });
