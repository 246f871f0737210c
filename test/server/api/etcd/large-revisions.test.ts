import { once } from 'node:events';
import type { Readable, Writable } from 'node:stream';
import { expect } from 'chai';
import { eventually } from '../../../shared/cluster.ts';
import { long } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { connectHttp2, openRequest, openResponse } from '../http/http-client.ts';
import type { Any } from './etcd-client.ts';
import { base64, ONE_NODE } from './etcd-cluster.ts';
import { prefixRange, WatchStream } from './watch-stream.ts';

/** Together, the values exceed the limit for a revision as JSON. */
const KEY_COUNT = 76;
const keys = Array.from({ length: KEY_COUNT }, (_, index) => `/big/${String(index).padStart(2, '0')}`);
const valueFor = (key: string) => key.padEnd(900_000, 'x');

/** The keys of delete events that have the right previous value. */
const deletedKeys = (events: Any[]) =>
  events
    .filter(({ type, kv, prevKv }) => type === 'DELETE' && prevKv.value === valueFor(kv.key))
    .map(({ kv }) => kv.key);

long.describe(
  'etcd watches with previous values, and a delete of more than 64 MiB',
  simulated(function () {
    this.timeout(300_000);
    const range = { ...prefixRange('/big/'), prevKv: true };
    const cluster = TestCluster.forSuite({
      ...ONE_NODE,
      history: { revisions: 1_000, characters: 500_000_000 },
    });
    let stream: WatchStream;
    let rev: number;

    before(async () => {
      for (const key of keys) await cluster.request('n1', { op: 'set', key, value: valueFor(key) });
      stream = new WatchStream(cluster.etcdAddress('n1'));
      stream.create(range);
      await stream.next();
      rev = Number((await cluster.request('n1', { op: 'remove', prefix: '/big/' })).rev);
      await cluster.request('n1', { op: 'set', key: '/big/70', value: 'later' });
    });

    afterEach(() => stream.close());
    it('a running watch gets the revision as one message, and continues', async () => {
      const message = await stream.next();
      expect(message.rev).to.equal(rev);
      expect(deletedKeys(message.events)).to.deep.equal(keys);
      expect((await stream.next()).rev).to.equal(rev + 1);
    });

    it('the watches of one stream resume at the revision, in fragments or with a filter', async () => {
      stream = new WatchStream(cluster.etcdAddress('n1'));
      const lastKeys = { key: Buffer.from('/big/69'), rangeEnd: Buffer.from('/big/8'), prevKv: true };
      stream.create({ ...range, startRevision: rev, fragment: true }, { ...lastKeys, startRevision: rev });
      const messages: Any[][] = [[], []];
      for (let laterCount = 0; laterCount < 2;) {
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
      const response = await openResponse(cluster.etcdAddress('n1'), '/v3/watch', {
        body: JSON.stringify({ create_request: request }),
      });
      const chunks: Uint8Array[] = [];
      let lineCount = 0;
      for await (const chunk of response) {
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

    /** Each sends the start of a request body, and resolves with the open request and its response. */
    const HTTP_VERSIONS: Record<string, (body: string) => Promise<readonly [Writable, Readable]>> = {
      'HTTP/1.1': async body => {
        const request = openRequest(cluster.etcdAddress('n1'), '/v3/watch', { method: 'POST' });
        request.on('error', () => {}).write(body);
        return [request, (await once(request, 'response'))[0]];
      },
      'HTTP/2': async body => {
        const session = connectHttp2(cluster.etcdAddress('n1'));
        const request = session.request({ ':method': 'POST', ':path': '/v3/watch' });
        request.on('close', () => session.close()).write(body);
        return [request, request];
      },
    };

    for (const [version, open] of Object.entries(HTTP_VERSIONS))
      it(`an invalid request in the middle of a line breaks off the ${version} response, and ends the watch`, async () => {
        stream.close(); // so that the watch of this test is the only one
        const create = {
          key: base64('/big/'),
          range_end: base64('/big0'),
          start_revision: rev,
          prev_kv: true,
        };
        const [request, response] = await open(JSON.stringify({ create_request: create }));
        let bytes = 0;
        const failed = once(response, 'error');
        await new Promise<void>(resolve => {
          response.on('data', (chunk: Buffer) => {
            const wasInLine = bytes > 100_000;
            bytes += chunk.length;
            if (wasInLine || bytes <= 100_000) return;
            response.pause();
            resolve();
          });
        });
        request.write('{"cancel_request":oops}');
        await eventually(
          'the watch has ended',
          async () => (await cluster.request('n1', { op: 'status' })).watches === 0,
        );
        response.resume();
        await failed;
      });
  }),
);
