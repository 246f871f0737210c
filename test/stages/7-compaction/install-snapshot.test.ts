import { expect } from 'chai';
import { ourChoice } from '../../../lab/exercises/choices.ts';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import type { Progress } from '../../../src/raft/progress.ts';
import { Raft as Raft7 } from '../../../stages/7-compaction/raft.ts';
import { Raft as Raft8 } from '../../../stages/8-membership/raft.ts';
import { initialState, ScriptedNode } from '../../shared/scripted-node.ts';

type Node = ScriptedNode<Raft7 | Raft8>;

const WINDOW_BYTES = 4 * 1_048_576;
const MAX_RETRIES = 20;
const RETAIN_NOTHING = { minIndex: 0, isHeldFor: () => false };
const FIRST_SNAPSHOT = { index: 5, term: 2 };

function progressOfN3({ state }: Node): Progress {
  const progress = state.progress.get('n3');
  if (progress === undefined) throw new Error('the node does not lead');
  return progress;
}

/** Commits more entries with n2, and makes a snapshot of the whole log. */
function takeSnapshot(node: Node, entries: number): void {
  node.propose(entries);
  node.runReady();
  node.acknowledge('n2');
  node.runReady();
  const { index, term } = node.state.log.last;
  node.raft.snapshots.compact({ index, term });
}

/** Takes a snapshot at entry 8 and compacts the log up to it, although n3 is still receiving an older snapshot. */
function compactPastN3(node: Node): void {
  takeSnapshot(node, 3);
  node.raft.snapshots.compactLog(8, { ...RETAIN_NOTHING, minIndex: 8 });
}

/** The chunks that this Ready cycle sends to n3. */
function chunks(node: Node): string[] {
  return node.sent('install', 'n3').map(({ lastIndex, offset }) => `${lastIndex} from ${offset}`);
}

function acknowledgeOffset(node: Node, offset: number, lastIndex = FIRST_SNAPSHOT.index): void {
  node.receive('n3', { type: 'installed', lastIndex, lastTerm: 2, offset });
}

/** Restarts the transfer to n3, as a timeout or a new connection does, and returns the chunks that follow. */
function retryTransfer(node: Node): string[] {
  node.raft.onLinkUp('n3');
  node.receive('n3', { type: 'append-refused', prevIndex: 5, hint: 0, hintTerm: 0 });
  return chunks(node);
}

for (const [stage, Raft] of [[7, Raft7] as const, [8, Raft8] as const]) {
  const start = (): Node => new ScriptedNode(new Raft(initialState([1, 1, 1]), DEFAULT_TIMING, () => 0));

  /** A leader whose log starts after entry 5. n3 has not replied to its first probe. */
  function compactedLeader(): Node {
    const node = start().elect();
    takeSnapshot(node, 1);
    node.raft.snapshots.compactLog(5, RETAIN_NOTHING);
    return node;
  }

  /** Like `compactedLeader`, but the host has already sent n3 the first 100 bytes of the snapshot. */
  function sendingLeader(): Node {
    const node = compactedLeader();
    expect(retryTransfer(node), 'the snapshot and offset that n1 sends to n3').to.deep.equal(['5 from 0']);
    node.raft.snapshots.onChunksSent('n3', 5, 100);
    return node;
  }

  describe(`stage ${stage}: when a follower gets a snapshot (§7)`, () => {
    it(
      ourChoice(
        'a follower that acknowledges an entry before the log base gets the snapshot without a retry',
      ),
      () => {
        const node = compactedLeader();
        node.receive('n3', { type: 'appended', match: 3 });
        expect(chunks(node)).to.deep.equal(['5 from 0']);
        expect(progressOfN3(node)).to.deep.nested.include({ matchIndex: 3, 'pendingSnapshot.retries': 0 });
      },
    );

    for (const [rule, rejection] of [
      ['ends before the base', { prevIndex: 6, hint: 4, hintTerm: 1 }],
      ['has another term at the base', { prevIndex: 5, hint: 5, hintTerm: 1 }],
    ] as const) {
      it(ourChoice(`a follower whose log ${rule} gets the snapshot at once`), () => {
        const node = compactedLeader();
        node.propose(2);
        progressOfN3(node).becomeProbe(rejection.prevIndex + 1);
        node.receive('n3', { type: 'append-refused', ...rejection });
        expect(chunks(node)).to.deep.equal(['5 from 0']);
      });
    }

    it(ourChoice('late replies to AppendEntries do not disturb a snapshot transfer'), () => {
      const node = sendingLeader();
      node.receive('n3', { type: 'append-refused', prevIndex: 3, hint: 0, hintTerm: 0 });
      node.receive('n3', { type: 'appended', match: 2 });
      expect(progressOfN3(node)).to.include({ mode: 'snapshot', matchIndex: 0 });
      expect(chunks(node)).to.deep.equal(['5 from 100']);
    });

    it('a follower that has installed a snapshot gets a newer snapshot if the log was compacted meanwhile', () => {
      const node = sendingLeader();
      compactPastN3(node);
      node.receive('n3', { type: 'appended', match: 5 });
      expect(progressOfN3(node), 'the progress of n3 at n1').to.include({ mode: 'snapshot', matchIndex: 5 });
      expect(chunks(node), 'the snapshot and offset that n1 sends to n3').to.deep.equal(['8 from 0']);
    });

    it('a follower that already has more than the snapshot in flight continues with the log', () => {
      const node = sendingLeader();
      takeSnapshot(node, 3);
      node.receive('n3', { type: 'appended', match: 7 });
      expect(progressOfN3(node), 'the progress of n3 at n1').to.include({ mode: 'stream', matchIndex: 7 });
      expect(chunks(node), 'the snapshot and offset that n1 sends to n3').to.deep.equal([]);
    });

    it('a follower that has more than the snapshot in flight, but less than the log base, gets a newer snapshot', () => {
      const node = sendingLeader();
      compactPastN3(node);
      node.receive('n3', { type: 'appended', match: 7 });
      expect(progressOfN3(node), 'the progress of n3 at n1').to.include({ mode: 'snapshot', matchIndex: 7 });
      expect(chunks(node), 'the snapshot and offset that n1 sends to n3').to.deep.equal(['8 from 0']);
    });

    it(
      ourChoice(
        'a leader switches to its newest snapshot if the one in flight is corrupt, and ignores corruption of others',
      ),
      () => {
        const node = sendingLeader();
        compactPastN3(node);
        node.raft.snapshots.onSnapshotCorrupt({ index: 4, term: 2 });
        expect(node.raft.snapshots.inFlight).to.deep.equal([FIRST_SNAPSHOT]);
        node.raft.snapshots.onSnapshotCorrupt(FIRST_SNAPSHOT);
        expect(node.raft.snapshots.inFlight).to.deep.equal([]);
        expect(node.raft.snapshots.compactLog(8, RETAIN_NOTHING).index).to.equal(8);
        expect([...chunks(node), ...chunks(node)]).to.deep.equal(['8 from 0']);
      },
    );

    it(
      ourChoice(
        'a finished snapshot transfer unpins the snapshot file and the log, and ignores late replies',
      ),
      () => {
        const node = sendingLeader();
        node.acknowledge('n3');
        takeSnapshot(node, 3);
        expect(node.raft.snapshots.inFlight).to.deep.equal([]);
        expect(node.raft.snapshots.compactLog(8, RETAIN_NOTHING).index).to.equal(8);
        node.tick(3);
        acknowledgeOffset(node, 100);
        expect(progressOfN3(node).ticksWithoutProgress).to.equal(3);
      },
    );

    it(ourChoice('a follower that is behind the log base does not block compaction'), () => {
      const node = compactedLeader();
      takeSnapshot(node, 3);
      expect(node.raft.snapshots.compactLog(8, { minIndex: 0, isHeldFor: () => true }).index).to.equal(8);
    });
  });

  describe(ourChoice(`stage ${stage}: the chunks of a snapshot`), () => {
    it('the next chunk waits until the host has sent the previous chunk of the same snapshot', () => {
      const node = sendingLeader();
      expect(chunks(node)).to.deep.equal(['5 from 100']);
      node.raft.snapshots.onChunksSent('n3', 4, 200);
      expect(chunks(node)).to.deep.equal([]);
    });

    it('a leader stops sending when 4 MiB of a snapshot are unacknowledged', () => {
      const node = sendingLeader();
      node.raft.snapshots.onChunksSent('n3', 5, WINDOW_BYTES);
      expect(chunks(node)).to.deep.equal([]);
      acknowledgeOffset(node, 1);
      expect(chunks(node)).to.deep.equal([`5 from ${WINDOW_BYTES}`]);
    });

    it('a leader resumes a snapshot transfer at the offset that the follower reports, whether higher or lower', () => {
      const node = sendingLeader();
      acknowledgeOffset(node, 700);
      expect(chunks(node)).to.deep.equal(['5 from 700']);
      node.raft.snapshots.onChunksSent('n3', 5, 800);
      acknowledgeOffset(node, 0);
      expect(chunks(node)).to.deep.equal(['5 from 0']);
    });

    it('only an acknowledgement of a new offset in the same snapshot counts as progress', () => {
      const node = sendingLeader();
      node.tick(3);
      acknowledgeOffset(node, 0);
      acknowledgeOffset(node, 50, 4);
      expect(progressOfN3(node).ticksWithoutProgress).to.equal(3);
      acknowledgeOffset(node, 50);
      expect(progressOfN3(node).ticksWithoutProgress).to.equal(0);
    });

    it('a stalled transfer pauses, and resumes once an empty AppendEntries has followed its chunks', () => {
      const node = sendingLeader();
      node.raft.snapshots.onChunksSent('n3', 5, WINDOW_BYTES);
      node.tick(DEFAULT_TIMING.electionTicks, ['n2', 'n3']);
      acknowledgeOffset(node, 50);
      expect(chunks(node)).to.deep.equal([]);
      node.receive('n3', { type: 'append-refused', prevIndex: 5, hint: 0, hintTerm: 0 });
      expect(chunks(node)).to.deep.equal(['5 from 50']);
    });

    it('a reconnect sends an empty AppendEntries instead of the chunks, and again if that is lost', () => {
      const node = sendingLeader();
      node.raft.snapshots.startSending(progressOfN3(node));
      node.raft.onLinkUp('n3');
      expect(node.sent('append', 'n3').map(({ entries }) => entries)).to.deep.equal([[]]);
      expect(chunks(node)).to.deep.equal([]);
      node.tick(DEFAULT_TIMING.electionTicks - 1, ['n2', 'n3']);
      node.raft.tick();
      expect(node.sent('append', 'n3')).to.have.length(1);
    });

    it('a transfer of the newest snapshot resumes at the acknowledged offset, however often it stalls', () => {
      const node = sendingLeader();
      acknowledgeOffset(node, 50);
      for (let done = 0; done < 2 * MAX_RETRIES; done += 1)
        expect(retryTransfer(node)).to.deep.equal(['5 from 50']);
    });

    it('a transfer switches to a newer snapshot after 20 retries without progress', () => {
      const node = sendingLeader();
      compactPastN3(node);
      retryTransfer(node);
      acknowledgeOffset(node, 50);
      for (let done = 0; done < MAX_RETRIES; done += 1)
        expect(retryTransfer(node)).to.deep.equal(['5 from 50']);
      expect(retryTransfer(node)).to.deep.equal(['8 from 0']);
    });
  });

  describe(`stage ${stage}: receiving a snapshot`, () => {
    it('a follower tells its leader how much of a snapshot it has (Figure 13, step 4)', () => {
      const node = start().depose();
      node.raft.snapshots.acknowledgeChunks({ index: 9, term: 1 }, 100);
      expect(node.sent('installed', 'n2'), 'the installed messages that n1 sends').to.deep.equal([
        { type: 'installed', term: 2, lastIndex: 9, lastTerm: 1, offset: 100 },
      ]);
    });

    it('a node without a leader acknowledges no snapshot', () => {
      const node = start();
      node.raft.snapshots.acknowledgeChunks({ index: 9, term: 1 }, 100);
      node.raft.snapshots.restore({ index: 9, term: 1 }, node.state.configuration);
      expect(node.runReady(), 'the messages that n1 sends').to.deep.equal([]);
    });

    it('a node that has become the leader neither accepts nor acknowledges a snapshot', () => {
      const node = start().lead();
      node.raft.snapshots.acknowledgeChunks({ index: 9, term: 1 }, 100);
      expect(node.sent('installed'), 'the installed messages that n1 sends').to.deep.equal([]);
      expect(
        node.raft.snapshots.needsSnapshot({ index: 9, term: 1 }),
        'whether the leader n1 needs a snapshot',
      ).to.equal(false);
    });
  });
}
