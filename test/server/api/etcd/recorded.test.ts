import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { runScript } from '../../../../tools/compat/scripts.ts';
import { slow } from '../../../shared/long.ts';
import { skip } from '../../../shared/skip.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { ONE_NODE } from './etcd-cluster.ts';

/**
 * etcd's recorded replies to the script. After changing the script, record them with:
 * npm run compat -- apisix --save test/server/api/etcd
 */
const RECORDED = join(import.meta.dirname, '../../../../test/server/api/etcd/apisix.txt');

describe('requests recorded against etcd', () => {
  const cluster = TestCluster.forSuite(ONE_NODE);
  slow.it('JSON requests as APISIX sends them get the replies recorded from etcd', async function () {
    if (spawnSync('curl', ['--version']).error) skip(this, 'needs curl');
    const output = await runScript('apisix.sh', {
      ENDPOINT: cluster.etcdAddress('n1'),
      DIR: cluster.temporaryDirectory,
    });
    expect(output).to.deep.equal(readFileSync(RECORDED, 'utf8').trimEnd().split('\n'));
  });
});
