import { expect } from 'chai';
import { KeyClient } from './key-client.ts';
import { base64, SecuredNode } from './secured-node.ts';

const get = (key: string) => ({ requestRange: { key } });

describe('an etcd Txn that only compares and gets keys', () => {
  let node: SecuredNode;
  let client: KeyClient;

  before(async () => {
    node = await SecuredNode.start();
    client = new KeyClient(node.etcd.address);
    await client.call('Put', { key: 'a', value: '1' });
    await client.call('Put', { key: 'a', value: '2' });
  });

  after(async () => {
    client.close();
    await node.etcd.close();
  });

  const commitIndex = async (): Promise<number> => (await node.asRoot({ op: 'status' })).commit;

  it('it gets the same reply as through the log', async () => {
    const targets = [
      { target: 0, version: 2 },
      { target: 1, createRevision: 0 },
      { target: 2, modRevision: -1 },
      { target: 3, value: '10' },
      { target: 4, lease: 0 },
    ];
    const outcomes = new Set<unknown>();
    for (const key of ['a', 'absent']) {
      for (const [index, target] of targets.entries()) {
        for (const result of [index % 4, (index + 1) % 4]) {
          const compare = [{ key, result, ...target }];
          const branches = { success: [get('a'), get('absent')], failure: [get(key)] };
          const reply = await client.call('Txn', { compare, ...branches });
          // A comparison of a range, which holds here, sends the transaction through the log.
          const always = { key: 'x', rangeEnd: 'y', target: 0, result: 0, version: 0 };
          expect(reply).to.deep.equal(
            await client.call('Txn', { compare: [...compare, always], ...branches }),
          );
          outcomes.add((reply as { succeeded?: boolean }).succeeded === true);
        }
      }
    }
    expect([...outcomes]).to.have.members([true, false]);
  });

  it('it needs no log entry', async () => {
    const before = await commitIndex();
    const txn = { compare: [{ key: 'a', target: 0, result: 0, version: 2 }], failure: [get('a')] };
    const replies = await Promise.all(Array.from({ length: 20 }, () => client.call('Txn', txn)));
    for (const reply of replies) expect(reply).to.include({ succeeded: true });
    // The leader may add an entry of its own meanwhile.
    expect(await commitIndex()).to.be.below(before + replies.length);
  });

  it('it needs permission for the compared keys and for both branches', async () => {
    await node.asRoot({ op: 'access', on: true });
    const token = await node.logIn('ann');
    const send = (compared: string, read: string) => {
      const compare = [{ key: base64(compared), target: 'VERSION', version: 0 }];
      return node.call('kv/txn', { compare, failure: [{ request_range: { key: base64(read) } }] }, token);
    };
    expect(await send('/ann/a', '/ann/b')).to.include({ succeeded: true });
    expect(await send('/bob/a', '/ann/b')).to.include({ code: 7 });
    expect(await send('/ann/a', '/bob/b')).to.include({ code: 7 });
  });

  it('it counts as one request against the rate limit', async () => {
    await node.asRoot({ op: 'access', on: true });
    const token = await node.logIn('bob');
    await node.asRoot({ op: 'set-role', role: 'bob', limits: { rate: 1 } });
    const compare = [...'abc'].map(name => ({ key: base64(`/bob/${name}`), target: 'VERSION', version: 0 }));
    expect(await node.call('kv/txn', { compare }, token)).to.include({ succeeded: true });
  });
});
