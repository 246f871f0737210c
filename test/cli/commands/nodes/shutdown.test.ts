import { expect } from 'chai';
import { freeAddresses } from '../../../../tools/shared/free-ports.ts';
import { LineClient } from '../../../../tools/shared/line-client.ts';
import { eventually } from '../../../shared/cluster.ts';
import { long } from '../../../shared/long.ts';
import { Program } from '../../../shared/program.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

long.describe('the shutdown of raftline serve', () => {
  const cluster = TestCluster.forEachTest();
  let leader: Program | undefined;

  afterEach(() => leader?.end());

  it('answers a pending write, even if no open socket keeps the process alive', async () => {
    const [address = '', followerAddress = ''] = await freeAddresses(2);
    const nodes = [
      { id: 'n1', address },
      { id: 'n2', address: followerAddress },
    ];
    cluster.node('n2').address = followerAddress;
    await cluster.start('n2', { stage: 4, nodes });
    const flags = ['--id', 'n1', '--stage', '4', '--listen', address, '--data', cluster.path('n1')];
    leader = new Program(['serve', ...flags, '--nodes', `n1=${address},n2=${followerAddress}`], 'ignore');
    await leader.waitForOutput(/listens on/);
    const write = { op: 'set', key: '/a', value: '', timeout: 60_000 };
    await eventually('a write is committed', async () => (await LineClient.request(address, write)).ok);
    await cluster.stop('n2');
    const lastIndex = async () =>
      ((await LineClient.request(address, { op: 'status' })).log as { last: number }).last;
    const before = await lastIndex();
    // Node.js stops polling a socket that its client has half-closed, as `nc -N` does.
    const client = await LineClient.connect(address, { halfOpen: true });
    client.socket.end(`${JSON.stringify(write)}\n`);
    await eventually('the write is in the log', async () => (await lastIndex()) > before);
    expect(await leader.terminate()).to.deep.equal({ status: 0, signal: null });
    expect((await client.readReply()).error).to.include({ code: 'LEADER_LOST', definite: false });
  });
});
