import { expect } from 'chai';
import { Scheduler } from '../../../../server/replica/scheduler.ts';
import { sendBackup, streamBackup } from '../../../../server/replica/snapshots/backup.ts';
import { FutureFormatError, MAX_FEATURE_LEVEL } from '../../../../server/state/command-levels.ts';
import { ImageReader, serializeStore } from '../../../../server/state/image.ts';
import { Store } from '../../../../server/state/store.ts';
import { fakeRoom, resetRoom } from '../../../shared/room.ts';
import { withThresholds } from '../../../shared/thresholds.ts';
import { FakeClient } from '../fake-client.ts';
import { Call, FakeNode, ManualClock } from '../fake-node.ts';

/** Sends a backup of lines of this size. Its chunks consist of one character for each line. */
function send(lines: number, lineBytes: number, call: Call, clock: ManualClock): void {
  let remaining = lines;
  const text = {
    hash: undefined as string | undefined,
    read(isEnough: (bytes: number) => boolean) {
      let count = 1;
      while (count < remaining && !isEnough(count * lineBytes)) count += 1;
      remaining -= count;
      if (remaining === 0) this.hash = 'file';
      return 'x'.repeat(count);
    },
  };
  sendBackup({ text, rev: 1, applied: 2, hash: 'store' }, call, { clock, scheduler: new Scheduler(clock) });
}

describe('streaming a backup', () => {
  withThresholds({ backupChunkBytes: 64 * 1_024 });

  let clock: ManualClock;
  let client: FakeClient;
  const chunkSizes = () => client.pushed.map(({ chunk }) => chunk.length);

  beforeEach(() => {
    clock = new ManualClock();
    client = new FakeClient();
  });

  it('a backup is sent in chunks of 64 KB, and a full client is polled every 10 ms', () => {
    const call = new Call({ client });
    client.capacity = 1;
    send(150, 1_024, call, clock);
    client.read();
    clock.advance(9);
    expect([chunkSizes(), call.result]).to.deep.equal([[64], 'pending']);
    clock.advance(1);
    expect([chunkSizes(), call.outcomes]).to.deep.equal([
      [64, 64, 22],
      [{ ok: true, rev: 1, applied: 2, hash: 'store' }],
    ]);
  });

  it('a backup is sent in time slices, with a look at the clock after each chunk', () => {
    clock.cost = 1;
    send(200, 1_024, new Call({ client }), clock);
    expect([chunkSizes(), clock.due.length]).to.deep.equal([[64, 64], 1]);
  });

  it('a backup stops when its client has disconnected or has timed out', () => {
    send(9, 1, new Call({ client, deadline: 0 }), clock);
    client.isClosed = true;
    send(9, 1, new Call({ client }), clock);
    expect([client.pushed, clock.due]).to.deep.equal([[], []]);
  });

  it('a forwarded backup is rejected', () => {
    const call = new Call();
    send(9, 1, call, clock);
    expect(call.result).to.equal('BAD_REQUEST');
  });

  it('a backup has the feature level and the hash of the live store', () => {
    const node = new FakeNode();
    let json = '';
    const openStream = (_: unknown, records: Iterable<unknown>) => {
      json = JSON.stringify([...records]);
      return { read: () => '', hash: 'file' };
    };
    Object.assign(node.storage, { snapshots: { openStream } });
    const call = new Call({ client });
    streamBackup(node.context, call);
    expect(call.fields).to.include({ applied: 10, hash: node.store.hash });
    expect(json).to.include(`"level":${node.store.level}`);
  });

  afterEach(resetRoom);

  it('a stalled backup gets BUSY, and releases its copy, when the heap runs out', () => {
    const node = new FakeNode();
    Object.assign(node.storage, { snapshots: { openStream: () => ({ read: () => 'line' }) } });
    fakeRoom(() => false);
    const call = new Call({ client });
    client.capacity = 1;
    streamBackup(node.context, call);
    node.clock.advance(10);
    expect([call.result, node.store.pins.size]).to.deep.equal(['pending', 1]);
    node.memory.readers.notifyIfShort(0);
    expect(node.store.pins.size, 'the copies before the next entry is applied').to.equal(0);
    node.clock.advance(10);
    expect(call.result).to.equal('BUSY');
  });

  it('a short heap has room for only 16 backups at once', () => {
    const node = new FakeNode();
    Object.assign(node.storage, { snapshots: { openStream: () => ({ read: () => 'line' }) } });
    client.capacity = 1;
    const start = () => {
      const call = new Call({ client });
      streamBackup(node.context, call);
      return call.result;
    };
    fakeRoom(() => false);
    try {
      expect(Array.from({ length: 17 }, start)).to.deep.equal([...Array(16).fill('pending'), 'BUSY']);
    } finally {
      resetRoom();
    }
    expect(start()).to.equal('pending');
  });

  it('an image of a later feature level is rejected, whatever the first line states', () => {
    const [header] = serializeStore(new Store());
    const later = { ...(header as object), level: MAX_FEATURE_LEVEL + 1 };
    expect(() => new ImageReader().addRecord(later)).to.throw(FutureFormatError);
  });
});
