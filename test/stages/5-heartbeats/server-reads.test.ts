import { expect } from 'chai';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import { REQUEST_TIMEOUT_MS } from '../../../stages/2-naive-replication/clients.ts';
import { Raft } from '../../../stages/5-heartbeats/raft.ts';
import { Reads } from '../../../stages/5-heartbeats/reads.ts';
import { eventually } from '../../shared/cluster.ts';
import { slow } from '../../shared/long.ts';
import { initialState } from '../../shared/scripted-node.ts';
import { HostedNode } from '../../shared/small-server/hosted-node.ts';

/** A follower with one uncommitted entry. `numbers` are those of its requests for the read index. */
function startFollower() {
  const numbers: number[] = [];
  const node = new HostedNode(new Raft(initialState([1]), DEFAULT_TIMING, 'n2'), {
    send: (_to, message) => message.type === 'read-index' && numbers.push(message.number),
  });
  const reads = new Reads(node.raft, node.loop);
  return {
    numbers,
    read: () => node.start(reads.catchUp().then(() => ({ ok: true, rev: 0 }))),
    grant(number = 0, index = 0) {
      reads.onGranted([{ number, index }]);
      return node.settle();
    },
  };
}

describe('a read at a small follower', () => {
  it('a read does not use the read index of an earlier read, which may miss a write', async () => {
    const { numbers, read, grant } = startFollower();
    const [earlier, later] = [await read(), await read()];
    await grant(numbers[0]);
    expect({ earlier, later }).to.deep.equal({ earlier: { reply: 'ok' }, later: {} });
    await grant(numbers.at(-1));
    expect(later).to.deep.equal({ reply: 'ok' });
  });

  it('a ReadIndex request has a number that the node did not use before a restart', async () => {
    const [before, after] = [startFollower(), startFollower()];
    for (const { numbers, read, grant } of [before, after]) {
      await read();
      await grant(numbers[0]);
    }
    expect(after.numbers[0]).not.to.equal(before.numbers[0]);
  });

  it('a read without a leader fails after one request timeout, however often it has asked', async () => {
    const { raft, loop } = new HostedNode(new Raft(initialState(), DEFAULT_TIMING, 'n2'));
    let waitedMs = 0;
    loop.runUntil = async (_condition, timeoutMs = REQUEST_TIMEOUT_MS) => {
      waitedMs += timeoutMs;
      expect(waitedMs, 'the milliseconds that the read has waited').to.be.at.most(REQUEST_TIMEOUT_MS);
    };
    const error = await new Reads(raft, loop).catchUp().catch(({ code, message }) => code ?? message);
    expect({ error, waitedMs }).to.deep.equal({ error: 'NO_QUORUM', waitedMs: REQUEST_TIMEOUT_MS });
  });

  slow.it('a read repeats a lost request, and fails if the read index is not applied in time', async () => {
    const { numbers, read, grant } = startFollower();
    const pending = await read();
    await eventually('the request is repeated', () => numbers.length > 1 || pending.reply);
    await grant(numbers[1], 1);
    await eventually('the read has ended', () => pending.reply);
    expect(pending).to.deep.equal({ reply: 'TIMEOUT', definite: true });
  });
});
