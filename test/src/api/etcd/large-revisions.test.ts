import { expect } from 'chai';
import { long } from '../../../shared/long.ts';
import { EtcdNode } from './etcd-node.ts';
import { type Any, prefixRange, Stream } from './watch-stream.ts';

/** Together, the values exceed the limit for a revision as JSON. */
const KEY_COUNT = 76;
const keys = Array.from({ length: KEY_COUNT }, (_, index) => `/big/${String(index).padStart(2, '0')}`);
const valueFor = (key: string) => key.padEnd(900_000, 'x');
const base64 = (text: string) => Buffer.from(text).toString('base64');

/** The keys of delete events that have the right previous value. */
const deletedKeys = (events: Any[]) =>
  events
    .filter(({ type, kv, prevKv }) => type === 'DELETE' && prevKv.value === valueFor(kv.key))
    .map(({ kv }) => kv.key);

long.describe('etcd watches with previous values, and a delete of more than 64 MiB', function () {
  this.timeout(300_000);
  const range = { ...prefixRange('/big/'), prevKv: true };
  let node: EtcdNode;
  let stream: Stream;
  let rev: number;

  before(async () => {
    node = await EtcdNode.start({ history: { revisions: 1_000, characters: 500_000_000 } });
    for (const key of keys) await node.request({ op: 'set', key, value: valueFor(key), timeout: 60_000 });
    stream = new Stream(node.address);
    stream.create(range);
    await stream.next();
    rev = Number((await node.request({ op: 'remove', prefix: '/big/', timeout: 60_000 })).rev);
    await node.request({ op: 'set', key: '/big/70', value: 'later', timeout: 60_000 });
  });

  afterEach(() => stream.close());
  after(() => node.close());

  it('a running watch gets the revision as one message, and continues', async () => {
    const message = await stream.next();
    expect(message.rev).to.equal(rev);
    expect(deletedKeys(message.events)).to.deep.equal(keys);
    expect((await stream.next()).rev).to.equal(rev + 1);
  });

  it('the watches of one stream resume at the revision, in fragments or with a filter', async () => {
    stream = new Stream(node.address);
    const lastKeys = { key: Buffer.from('/big/69'), rangeEnd: Buffer.from('/big/8'), prevKv: true };
    stream.create({ ...range, startRevision: rev, fragment: true }, { ...lastKeys, startRevision: rev });
    const messages: Any[][] = [[], []];
    for (let laterCount = 0; laterCount < 2; ) {
      const message = await stream.next();
      expect(message.canceled).to.equal(undefined);
      if (message.created) continue;
      if (message.rev === rev) messages[message.watchId ?? 0]?.push(message);
      else laterCount += 1;
    }
    const [fragments = [], filtered = []] = messages;
    expect(fragments.map(({ fragment }) => fragment)).to.deep.equal([
      ...Array(KEY_COUNT - 1).fill(true),
      undefined,
    ]);
    expect(deletedKeys(fragments.flatMap(({ events }) => events))).to.deep.equal(keys);
    expect(filtered.map(({ events }) => deletedKeys(events))).to.deep.equal([keys.slice(69)]);
  });

  it('the JSON gateway sends the revision as one line', async () => {
    const request = {
      key: base64('/big/01'),
      range_end: base64('/big0'),
      start_revision: rev,
      prev_kv: true,
    };
    const response = await fetch(`http://${node.address}/v3/watch`, {
      method: 'POST',
      body: JSON.stringify({ create_request: request }),
    });
    const chunks: Uint8Array[] = [];
    let lineCount = 0;
    for await (const chunk of response.body ?? []) {
      chunks.push(chunk);
      for (let at = chunk.indexOf(10); at !== -1; at = chunk.indexOf(10, at + 1)) lineCount += 1;
      if (lineCount === 3) break;
    }
    const lines = Buffer.concat(chunks).toString().trimEnd().split('\n');
    const [, deletion, later] = lines.map(line => JSON.parse(line).result);
    expect(
      deletion.events.map(({ prev_kv }: Any) => keys.findIndex(key => base64(key) === prev_kv.key)),
    ).to.deep.equal([...keys.keys()].slice(1));
    expect(deletion.events[0].prev_kv.value === base64(valueFor('/big/01'))).to.equal(true);
    expect(Number(later.header.revision)).to.equal(rev + 1);
  });
});
