import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { runScript } from '../../../../tools/compat/scripts.ts';
import { skip } from '../../../shared/skip.ts';
import { EtcdNode } from './etcd-node.ts';

/**
 * etcd's recorded replies to the script. After changing the script, record them with:
 * npm run compat -- apisix --save test/src/api/etcd
 */
const RECORDED = fileURLToPath(new URL('../../../../../test/src/api/etcd/apisix.txt', import.meta.url));

describe('requests recorded against etcd', () => {
  let node: EtcdNode;
  let directory: string;
  before(async () => {
    node = await EtcdNode.start();
    directory = mkdtempSync(join(tmpdir(), 'raftline-recorded-'));
  });
  after(async () => {
    await node.close();
    rmSync(directory, { recursive: true, force: true });
  });

  it('JSON requests as APISIX sends them get the replies recorded from etcd', async function () {
    if (spawnSync('curl', ['--version']).error) skip(this, 'needs curl');
    const output = await runScript('apisix.sh', { ENDPOINT: node.address, DIR: directory });
    expect(output).to.deep.equal(readFileSync(RECORDED, 'utf8').trimEnd().split('\n'));
  });
});
