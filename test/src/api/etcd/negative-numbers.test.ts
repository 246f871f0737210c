import { expect } from 'chai';
import { EtcdNode } from './etcd-node.ts';
import { KeyClient } from './key-client.ts';

const [EQUAL, GREATER, LESS, NOT_EQUAL] = [0, 1, 2, 3];
const LEASE_TARGET = 4;

describe('negative numbers in etcd requests', () => {
  let node: EtcdNode;
  let client: KeyClient;

  before(async () => {
    node = await EtcdNode.start();
    client = new KeyClient(node.address);
  });

  after(async () => {
    client.close();
    await node.close();
  });

  it('a transaction compares negative lease ids as numbers', async () => {
    await node.client().leaseClient.leaseGrant({ ID: -5, TTL: 600 });
    await client.call('Put', { key: 'a', lease: -5 });
    const compare = (result: number, lease: number) =>
      client.call('Txn', { compare: [{ key: 'a', target: LEASE_TARGET, result, lease }] });
    expect(await compare(EQUAL, -5)).to.include({ succeeded: true });
    expect(await compare(NOT_EQUAL, -5)).to.include({ succeeded: false });
    expect(await compare(LESS, -4)).to.include({ succeeded: true });
    expect(await compare(GREATER, -4)).to.include({ succeeded: false });
  });

  it('a compaction at a negative revision is rejected as compacted', async () => {
    expect(await client.call('Compact', { revision: -1 })).to.deep.equal({
      code: 11,
      error: 'etcdserver: mvcc: required revision has been compacted',
    });
  });
});
