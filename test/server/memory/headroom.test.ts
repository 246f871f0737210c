import { expect } from 'chai';
import { Headroom } from '../../../server/memory/headroom.ts';
import { type AccountName, Ledger } from '../../../server/memory/ledger.ts';
import { SimHeap } from '../../../sim/world/sim-heap.ts';

const MB = 1_000_000;

/** A heap of 1,000 MB, whose collections and measurements the test completes. */
class ScriptedHeap extends SimHeap {
  readonly measurements: ((usedBytes: number) => void)[] = [];
  observer: (usedBytes: number) => void = () => {};
  readonly ledger = new Ledger(this);
  readonly memory = new Headroom(this.ledger);

  constructor(megabytes = 1_000) {
    super(megabytes * MB);
  }

  override observe(listener: (usedBytes: number) => void): () => void {
    this.observer = listener;
    return super.observe(listener);
  }

  override measure(done: (usedBytes: number) => void): void {
    this.measurements.push(done);
  }

  /** Sets accounts to these megabytes. */
  hold(megabytes: Partial<Record<AccountName, number>>, now = 0): void {
    for (const [name, size] of Object.entries(megabytes))
      this.ledger.accounts[name as AccountName].set(size * MB);
    this.memory.update(now);
  }

  report(megabytes: number): void {
    this.measurements.shift()?.(megabytes * MB);
  }
}

describe('the memory that a node has left', () => {
  let heap: ScriptedHeap;
  let memory: Headroom;

  beforeEach(() => {
    heap = new ScriptedHeap();
    memory = heap.memory;
  });

  it('memory is full only once a measurement has confirmed it, and until 2% are free again', () => {
    heap.hold({ keys: 642 });
    expect(heap.measurements).to.have.length(0);
    heap.hold({ keys: 643 });
    heap.hold({ keys: 644 });
    expect([memory.isMeasuring, memory.isFull, heap.measurements.length]).to.eql([true, false, 1]);
    heap.report(652);
    heap.hold({ keys: 622 });
    expect([memory.isMeasuring, memory.isFull]).to.eql([false, true]);
    heap.hold({ keys: 621 });
    expect(memory.isFull).to.equal(false);
  });

  it('the data of a snapshot that ends during a measurement does not count as runtime', () => {
    heap.hold({ keys: 643, snapshots: 100 });
    heap.hold({ keys: 600, snapshots: 0 });
    // The observer sees the same collection, so it confirms nothing.
    heap.observer(708 * MB);
    heap.report(708);
    expect({ isFull: memory.isFull, runtime: memory.usage.runtime }).to.eql({
      isFull: false,
      runtime: 8 * MB,
    });
  });

  it('a write is not rejected between a measurement that finds room and the next update', () => {
    heap.hold({ keys: 643 });
    heap.hold({ keys: 600 });
    heap.observer(708 * MB);
    heap.report(708); // with the removed keys, and other garbage
    expect({ isFull: memory.isFull, verdict: memory.verifyRuntime() }).to.eql({
      isFull: true,
      verdict: 'unknown',
    });
    heap.report(608);
    expect(memory.verifyRuntime()).to.equal('unknown');
    heap.hold({ keys: 600 });
    expect({ isFull: memory.isFull, verdict: memory.verifyRuntime() }).to.eql({
      isFull: false,
      verdict: 'verified',
    });
  });

  it('the extra bytes of a heap hold data, but no reserve for removals', () => {
    Object.assign(heap, { extraStateBytes: 2 * MB });
    heap.hold({ keys: 643 });
    expect(memory.freeBytes).to.equal(MB);
    heap.hold({ keys: 600, removals: 273 });
    expect(memory.freeBytes).to.equal(-MB);
  });

  it('a measurement discounts the strings that sessions share', () => {
    heap.hold({ sessions: 900 });
    heap.report(20);
    expect(memory).to.include({ isFull: false, isMeasuring: false });
    expect(memory.usage).to.include({ sessions: 12 * MB, runtime: 8 * MB });
  });

  it('long values in sessions are discounted only as far as the size of the pages proves', () => {
    const sessionsWith = (longMegabytes: number, slackMegabytes: number) => {
      const scripted = Object.assign(new ScriptedHeap(), { slackBytes: () => slackMegabytes * MB });
      scripted.memory.longResultBytes = longMegabytes * MB;
      scripted.hold({ sessions: 700 });
      scripted.report(358);
      return scripted.memory.usage.sessions / MB;
    };
    expect({
      badlyPacked: sessionsWith(700, 350),
      shared: sessionsWith(700, 10),
      short: sessionsWith(0, 350),
    }).to.eql({ badlyPacked: 700, shared: 360, short: 350 });
  });

  it('a measurement does not discount the unused ends of the pages that hold the keys', () => {
    heap.hold({ keys: 660 });
    heap.report(440);
    expect(memory.isFull).to.equal(true);
  });

  it('the memory of a dry run does not count as the runtime until a second after its last step', () => {
    const measureTwiceAt = (now: number) => {
      for (const time of [now, now + 20_000]) {
        heap.hold({ keys: 700 }, time);
        heap.report(808);
      }
    };
    memory.noteScratchInUse(100 * MB);
    heap.hold({ keys: 700 });
    heap.report(808);
    memory.noteScratchInUse(100 * MB);
    heap.hold({ keys: 700 }, 20_000);
    heap.report(808);
    expect(memory.usage.runtime).to.equal(8 * MB);
    measureTwiceAt(40_000);
    expect(memory.usage.runtime).to.equal(108 * MB);
  });

  it('memory outside the accounts counts once two collections have found it', () => {
    heap.hold({ keys: 700 });
    heap.hold({ keys: 100 });
    heap.report(700);
    expect(memory.usage.runtime).to.equal(8 * MB);
    heap.fill(0.7);
    expect(memory.usage.runtime).to.equal(600 * MB);
  });

  it('a large increase that one collection has found is verified before more data is added', () => {
    heap.hold({ keys: 700 });
    heap.hold({ keys: 100 });
    heap.report(800);
    heap.hold({});
    expect(memory.isMeasuring).to.equal(true);
    heap.report(800);
    expect(memory.isFull).to.equal(true);
  });

  it('new results do not inherit the discount of those that sessions have dropped', () => {
    heap.hold({ sessions: 900 });
    heap.report(20);
    heap.hold({ sessions: 0 });
    heap.hold({ sessions: 300 });
    expect(memory.usage.sessions).to.equal(300 * MB);
  });

  it('requests, calls and schemas get less as metadata fills the heap, and never nothing', () => {
    const { calls, requests } = heap.ledger.accounts;
    const limitsWith = (access: number) => {
      heap.hold({ access });
      heap.report(access + 8);
      return [calls.maxBytes, requests.maxBytes, memory.maxSchemaBytes].map(bytes => Math.round(bytes / MB));
    };
    expect([92, 592, 842, 992].map(limitsWith)).to.eql([
      [250, 125, 250],
      [250, 125, 150],
      [100, 50, 16],
      [4, 4, 16],
    ]);
  });

  it('buffers outside the heap hide neither sessions nor memory of the runtime', () => {
    heap.hold({ sessions: 100 });
    for (const _ of [1, 2]) heap.fill(0.15);
    heap.hold({ replies: 120 });
    heap.fill(0.15);
    expect(memory.usage).to.include({ sessions: 100 * MB, runtime: 50 * MB });
  });

  it('a store that is still being built is not mistaken for memory of the runtime', () => {
    memory.update(0, true);
    heap.fill(0.7);
    expect(memory.usage.runtime).to.equal(8 * MB);
  });

  it('a full node keeps measuring, and so notices memory that no account has released', () => {
    heap.fill(0.7);
    heap.hold({});
    heap.report(700);
    heap.hold({}, 9_999);
    expect([memory.isFull, heap.measurements.length]).to.eql([true, 0]);
    heap.hold({}, 10_000);
    heap.report(100);
    heap.hold({}, 10_001);
    expect(memory.isFull).to.equal(false);
  });

  it('requests and the history never make memory full, and the history gets what is left', () => {
    heap.hold({ keys: 442, history: 300, requests: 100 });
    heap.fill(0.85);
    expect(memory).to.include({ freeBytes: 200 * MB, maxHistoryBytes: 200 * MB, usedBytes: 750 * MB });
    heap.hold({ keys: 700 });
    expect(memory.maxHistoryBytes).to.equal((1_000 * MB) / 64);
  });

  it('watches take the room of the history, but never make memory full', () => {
    heap.hold({ keys: 442, watchers: 400 });
    expect(memory).to.include({ freeBytes: 200 * MB, maxHistoryBytes: 30 * MB });
    heap.hold({ watchers: 450 });
    expect(memory).to.include({ freeBytes: 200 * MB, isMeasuring: false, hasRoomForWatcher: true });
  });

  it('metadata leaves 7% of a large heap free, and in a small one the room to handle the largest value', () => {
    const fits = (heapMegabytes: number, megabytes: number) => {
      const { ledger, memory: headroom } = new ScriptedHeap(heapMegabytes);
      ledger.accounts.access.set(megabytes * MB - headroom.usedBytes);
      return headroom.reserveMetadata(1, 0) === 'reserved';
    };
    expect([fits(1_000, 929), fits(1_000, 931), fits(64, 49), fits(64, 50)]).to.eql([
      true,
      false,
      true,
      false,
    ]);
  });

  for (const account of ['removals', 'snapshots', 'watches'] as const)
    it(`the account for ${account} counts toward the peak of 88%, and not toward the 65% of the state`, () => {
      heap.hold({ keys: 492, [account]: 200 });
      expect(memory.freeBytes).to.equal(150 * MB);
      heap.hold({ [account]: 370 });
      expect(memory.freeBytes).to.equal(10 * MB);
      expect(memory.isExhausted, 'a reserve is not allocated').to.equal(account !== 'removals');
    });
});
