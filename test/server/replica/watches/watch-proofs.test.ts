import { expect } from 'chai';
import { NATIVE_WATCH_TERMS } from '../../../../server/ports/requests.ts';
import { MAX_SLICE_MS } from '../../../../server/replica/scheduler.ts';
import { apply } from '../../../../server/state/commands.ts';
import { Store } from '../../../../server/state/store.ts';
import { withThresholds } from '../../../shared/thresholds.ts';
import { FakeClient, WatchingNode } from '../fake-client.ts';

class ResumingClient extends FakeClient {
  override readonly watchTerms = { ...NATIVE_WATCH_TERMS, skipsCompacted: true };
}

describe('a watch from a compacted revision', () => {
  withThresholds({ visitsPerStep: 1 });

  let node: WatchingNode;
  let client: ResumingClient;

  /** Revisions 1 to 3 write a key under /app/ each, and are compacted. The store is at revision 9. */
  beforeEach(() => {
    node = new WatchingNode();
    client = new ResumingClient();
    node.store.history.setBounds({ revisions: 4, characters: 1e9 });
    for (const key of ['/app/a', '/app/b', '/app/c']) node.write(1, '', key);
    node.write(6, '', '/other');
  });

  const resume = (from: number, watcher: FakeClient = client) =>
    node.watch(watcher, { prefix: '/app/', from });
  /** From now on, each step of a scan uses up its time slice. */
  function resumeAndPauseInScan(from: number) {
    const call = resume(from);
    node.clock.cost = MAX_SLICE_MS;
    node.clock.step();
    expect(call.result).to.equal('pending');
    return call;
  }

  it('it goes on if it has missed nothing, or only the writes of its first revision', () => {
    const clients = [2, 3, 4].map(from => {
      const watcher = new ResumingClient();
      return { watcher, call: resume(from, watcher) };
    });
    node.clock.run();
    node.write(1, '', '/app/a');
    expect(clients.map(({ call, watcher }) => `${call.result}: ${watcher.log}`)).to.deep.equal([
      'COMPACTED: ',
      'ok: 3 10',
      'ok: 10',
    ]);
  });

  it('a native client gets COMPACTED although it has missed nothing', () => {
    expect(resume(4, new FakeClient()).result).to.equal('COMPACTED');
  });

  it('it gets the events that are applied during its proof', () => {
    resumeAndPauseInScan(3);
    node.set(1, '', '/app/a');
    node.clock.run();
    expect(client.log).to.equal('3 10');
  });

  it('its proof is repeated if the history moves past the scan', () => {
    const call = resumeAndPauseInScan(4);
    node.set(1, '', '/app/a');
    node.set(5, '', '/other');
    node.clock.run();
    expect(call.result).to.equal('COMPACTED');
  });

  it('it is refused if a client compacts its revision during the proof', () => {
    const call = resumeAndPauseInScan(4);
    apply(node.store, { op: 'compact', rev: 4 });
    node.clock.run();
    expect(call.result).to.equal('COMPACTED');
  });

  it('its scan starts again if the node needs the memory of the copy', () => {
    const call = resumeAndPauseInScan(4);
    node.memory.readers.notifyAll();
    node.clock.run();
    expect(call.result).to.equal('ok');
  });

  it('it waits for a snapshot that arrives during its proof, and replays the history of that', () => {
    const call = resumeAndPauseInScan(4);
    let onLoaded = () => {};
    node.reads.isPaused = true;
    node.reads.whenLoaded = (_, run) => {
      onLoaded = run;
    };
    node.store.clear();
    node.clock.run();
    expect(call.result).to.equal('pending');
    const loaded = new Store();
    for (let rev = 1; rev <= 12; rev += 1) {
      loaded.put(rev <= 3 || rev === 11 ? '/app/a' : '/other', '');
      loaded.commit();
    }
    node.store.replaceWith(loaded);
    node.reads.isPaused = false;
    onLoaded();
    node.clock.run();
    expect(client.log).to.equal('11 p12');
  });

  it('watches of one range share a scan, also if they come one after the other, until it is a second old', () => {
    node.clock.cost = MAX_SLICE_MS;
    const slicesToResume = () => {
      resume(4);
      return node.clock.run();
    };
    const first = slicesToResume();
    const second = slicesToResume();
    node.sweepAt(node.clock.time + 2_000);
    node.clock.run();
    expect({ second, later: slicesToResume() }).to.deep.equal({ second: first - 3, later: first });
  });

  it('progress is not reported before the writes of its first revision are sent', () => {
    client.capacity = 0;
    resume(3);
    node.clock.run();
    const progress = node.watch(client, { op: 'progress' });
    expect(progress.result).to.equal('pending');
    client.read();
    node.clock.run();
    expect({ log: client.log, rev: progress.fields.rev }).to.deep.equal({ log: '3', rev: 9 });
  });

  it('no watch is opened for a client that has left', () => {
    const call = resume(4);
    client.isClosed = true;
    node.clock.run();
    expect(call.result).to.equal('pending');
  });
});
