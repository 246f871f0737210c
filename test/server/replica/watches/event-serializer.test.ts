import { expect } from 'chai';
import { Account } from '../../../../server/memory/ledger.ts';
import { UNLIMITED_HEAP } from '../../../../server/ports/memory.ts';
import { bytesOfEvents, EventSerializer } from '../../../../server/replica/watches/event-serializer.ts';
import type { KeyEvent } from '../../../../server/state/history.ts';
import { runToCompletion } from '../../../../server/state/work.ts';
import { IS_MUTATION_RUN, long, slow } from '../../../shared/long.ts';
import { withThresholds } from '../../../shared/thresholds.ts';

describe('the serialisation of watch events', () => {
  withThresholds({
    serializedEventsPerStep: 64,
    notificationPartCharacters: 64 * 1_024,
    largeRevisionEvents: 20_000,
    largeRevisionBytes: 8 * 1_024 * 1_024,
    revisionChunkEvents: 1_024,
    revisionChunkBytes: 1_024 * 1_024,
  });

  let serializer: EventSerializer;
  let serialized: number;

  beforeEach(() => {
    serializer = new EventSerializer();
    serialized = 0;
  });

  const eventOf = (value: unknown, prev?: unknown) =>
    ({ key: '/a', entry: { value }, prev: prev && { value: prev } }) as KeyEvent;
  const countedEvent = () => eventOf({ toJSON: () => serialized++ });
  const serialize = (events: readonly KeyEvent[], withPrev = false) =>
    runToCompletion(serializer.notificationOf(7, events, withPrev));

  it('garbage is collected near the heap limit whenever the cached parts are dropped', () => {
    const limits: number[] = [];
    const heap = {
      ...UNLIMITED_HEAP,
      capacityBytes: 1_000,
      exceeds: (bytes: number) => limits.push(bytes) < 0,
    };
    serializer = new EventSerializer(new Account(10_000), heap);
    serialize([eventOf('small')]);
    expect(limits).to.deep.equal([]);
    serialize([eventOf('x'.repeat(20_000))]);
    expect(limits).to.include(750);
  });

  it('the JSON of a notification equals its fields, with or without previous values and author', () => {
    const events = [eventOf('new', 'old'), eventOf('next')];
    const attributed = runToCompletion(serializer.notificationOf(7, events, false, { date: 0, user: 'ann' }));
    for (const { json, fields } of [serialize(events), serialize(events, true), attributed])
      expect(`{${json}}`).to.equal(JSON.stringify(fields));
    expect(attributed.fields).to.include({ rev: 7, user: 'ann' });
  });

  it('a long notification is split into parts, and serialised in steps of one part or 64 events', () => {
    const events = Array(3).fill(eventOf('x'.repeat(40_000)));
    const { parts = [], json, fields, revision } = serialize(events);
    expect([[...parts].length, revision?.isLarge]).to.deep.equal([4, false]);
    expect(`{${json}}`).to.equal(JSON.stringify(fields));
    expect(revision?.characters).to.be.closeTo(json.length, 1);
    const pausesFor = (all: KeyEvent[]) => [...serializer.notificationOf(7, all, false)].length;
    expect(
      [events, ...[63, 64, 128].map(count => Array(count).fill(eventOf('')))].map(pausesFor),
    ).to.deep.equal([1, 0, 1, 2]);
  });

  it('a long event is encoded outside the heap, once for all notifications', () => {
    const text = '€😀'.padEnd(70_000, '\u0001');
    const events = [eventOf(text), eventOf('short'), eventOf('short', text), eventOf('short')];
    const bytesOf = (parts: Iterable<unknown> = []) => [...parts].filter(part => Buffer.isBuffer(part));
    for (const withPrev of [false, true]) {
      const { parts = [], json, fields, revision } = serialize(events, withPrev);
      expect(`{${json}}` === JSON.stringify(fields)).to.equal(true);
      expect(revision?.characters).to.be.closeTo(json.length, 1);
      expect(bytesOf(parts).length).to.equal(withPrev ? 2 : 1);
      expect([...parts].filter(part => typeof part === 'string').join('').length).to.be.below(1_000);
      expect(bytesOf(serialize(events.slice(0, 1), withPrev).parts)[0] === bytesOf(parts)[0]).to.equal(true);
    }
  });

  it('a long notification holds no JSON: a part that the cache has dropped is serialised again', () => {
    const account = new Account(150_000);
    serializer = new EventSerializer(account);
    const value = {
      length: 0,
      toJSON: () => {
        serialized += 1;
        return 'x'.repeat(100);
      },
    };
    const notification = serialize(Array(2_000).fill(eventOf(value)));
    expect([serialized, account.bytes <= account.maxBytes]).to.deep.equal([2_000, true]);
    const { json } = notification;
    expect(serialized).to.be.above(3_000);
    expect(`{${json}}`).to.equal(JSON.stringify(notification.fields));
  });

  it('the readers of a long notification share its parts while the cache has room', () => {
    const notification = serialize(Array(3_000).fill(countedEvent()));
    expect(notification.json).to.equal(notification.json);
    expect(serialized).to.equal(3_000);
  });

  slow.it(
    'events count in bytes, with their previous values only on request, and are large above 8 MiB',
    () => {
      const events = [eventOf('x'.repeat(80), 'я'.repeat(80))];
      expect([false, true].map(withPrev => bytesOfEvents(events, withPrev))).to.deep.equal([120, 296]);
      const isLarge = (length: number) => serialize([eventOf('x'.repeat(length))]).revision?.isLarge;
      expect([8_380_000, 8_390_000].map(isLarge)).to.deep.equal([false, true]);
    },
  );

  it('a chunk ends after 1,024 events or 1 MB of the values that it carries', () => {
    const sizesOf = (events: readonly KeyEvent[], withPrev: boolean) =>
      [...(serialize(events, withPrev).revision?.chunks() ?? [])].map(
        chunk => (chunk.events as unknown[]).length,
      );
    expect(sizesOf(Array(1_030).fill(eventOf('')), false)).to.deep.equal([1_024, 6]);
    const events = Array(5).fill(eventOf('x'.repeat(262_144), 'x'.repeat(262_144)));
    expect([sizesOf(events, false), sizesOf(events, true)]).to.deep.equal([
      [4, 1],
      [2, 2, 1],
    ]);
  });

  it('the events of a revision are cached unless there are more than 1,024', () => {
    serialize(Array(1_024).fill(countedEvent()));
    expect(serialized).to.equal(1);
    serialize(Array(1_025).fill(countedEvent()));
    expect(serialized).to.equal(1_026);
  });

  for (const [limit, count, value] of [
    ['8,192 events', 8_192, ''],
    ['8 MB', 8, 'x'.repeat(1_048_576)],
  ] as const)
    long.unless(IS_MUTATION_RUN)(`the cache is emptied after ${limit}`, () => {
      const event = countedEvent();
      const timesSerializedAfter = (others: number) => {
        for (let n = 0; n < others; n += 1) serialize([eventOf(value)]);
        serialize([event]);
        return serialized;
      };
      expect([0, count - 1, 2].map(timesSerializedAfter)).to.deep.equal([1, 1, 2]);
    });
});
