/** Followers of 0.13.0 repeat nothing when their leader falls silent, and current ones do. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { NodeProcess } from '../../lab/cluster/node-process.ts';
import { freeAddresses } from '../../tools/shared/free-ports.ts';
import { LineClient, type Reply } from '../../tools/shared/line-client.ts';
import { eventually } from '../shared/cluster.ts';
import { full } from '../shared/long.ts';
import { PROGRAM } from '../shared/program.ts';
import { makeScratchDirectory } from '../shared/scratch.ts';
import { buildRelease } from './build-release.ts';

const RELEASE_COMMIT = '6a1d4ee9';

/** Sends a request until it succeeds, as PROTOCOL.md tells a client to. */
async function succeed({ id, address }: NodeProcess, request: object): Promise<Reply> {
  let reply: Reply = { ok: false };
  await eventually(`${id} serves ${JSON.stringify(request)}`, async () => {
    reply = await LineClient.request(address, request);
    return reply.ok;
  });
  return reply;
}

full.describe('a cluster in which some nodes run raftline 0.13.0', function () {
  this.timeout(600_000);
  const nodes: NodeProcess[] = [];
  let directory: string;
  let released: string;

  before(async function () {
    directory = makeScratchDirectory();
    ({ program: released } = await buildRelease(this, RELEASE_COMMIT, join(directory, 'release')));
  });
  afterEach(() => Promise.all(nodes.splice(0).map(node => node.kill())));
  after(() => rmSync(directory, { recursive: true }));

  /** Opens a session at a follower. The function that it returns counts to three, with one pipeline. */
  async function prepareCounting(follower: NodeProcess): Promise<() => Promise<void>> {
    const { session } = await succeed(follower, { op: 'session' });
    const writes = [1, 2, 3].map(seq => ({ op: 'add', key: `/count/${session}`, by: 1, session, seq }));
    return async () => {
      const client = await LineClient.connect(follower.address);
      client.send(...writes);
      const replies = await client.readReplies(writes.length);
      await client.close();
      const values: string[] = [];
      for (const [index, write] of writes.entries()) {
        const reply = replies[index] as Reply;
        if (!reply.ok) expect(reply.error, `the error at ${follower.id}`).to.include({ retry: true });
        values.push((reply.ok ? reply : await succeed(follower, write)).value);
      }
      const { value: last } = await succeed(follower, { op: 'get', key: `/count/${session}` });
      expect({ values: values.toSorted(), last }).to.deep.equal({ values: ['1', '2', '3'], last: '3' });
    };
  }

  for (const releasedCount of [1, 2])
    it(`applies each write once, whichever node leads and falls silent, with ${releasedCount} of three released`, async () => {
      const members = (await freeAddresses(3)).map((address, index) => ({ id: `n${index + 1}`, address }));
      const list = members.map(({ id, address }) => `${id}=${address}`).join();
      for (const [index, member] of members.entries()) {
        const flags = ['--data', join(directory, `${releasedCount}`, member.id), '--nodes', list];
        nodes.push(new NodeProcess(member, { program: index < releasedCount ? released : PROGRAM, flags }));
      }
      await Promise.all(nodes.map(node => node.start()));
      for (const leader of nodes) {
        await succeed(leader, { op: 'transfer-leader', to: leader.id });
        const counters = await Promise.all(nodes.filter(node => node !== leader).map(prepareCounting));
        leader.pause();
        await Promise.all(counters.map(count => count()));
        leader.resume();
      }
    });
});
