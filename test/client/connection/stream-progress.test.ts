import { expect } from 'chai';
import type { Call } from '../../../client/connection/call.ts';
import type { Link } from '../../../client/connection/link.ts';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { Streams } from '../../../client/connection/streams.ts';
import { localError } from '../../../client/errors.ts';

describe('requests for the progress of streams', () => {
  let streams: Streams;
  let calls: Call[];
  let log: string[];
  beforeEach(() => {
    calls = [];
    log = [];
    const owner = { submit: (call: Call) => calls.push(call), unwatch() {} };
    streams = new Streams(currentPlatform().clock, owner, { run() {}, stop() {} });
  });
  afterEach(() => streams.shutDown());

  const newLink = () => ({ name: 'node', streams: new Map() }) as Link;

  /** Opens a stream, and returns a function that asks for its progress. */
  function open(name: string, link: Link): () => void {
    const stream = streams.open('watch', {}, 5_000, {
      onOpen() {},
      onPush: ({ rev }) => log.push(`${name} at ${rev}`),
      onEnd() {},
    });
    streams.handleAccepted(link, calls.pop() as Call, { ok: true, rev: 1, watch: link.streams.size + 1 });
    return () => stream.requestProgress(() => log.push(`${name} unavailable`));
  }

  it('streams share one request, whose reply counts only for those on the same connection', () => {
    const [link, abandoned] = [newLink(), newLink()];
    for (const requestProgress of [open('a', link), open('b', link), open('c', abandoned)]) requestProgress();
    expect(calls.map(({ op }) => op)).to.deep.equal(['progress']);
    streams.handleAccepted(link, calls[0] as Call, { ok: true, rev: 7 });
    expect(log).to.deep.equal(['a at 7', 'b at 7', 'c unavailable']);
  });

  it('a stream does not join a request that was already sent, and is told if its own fails', () => {
    const link = newLink();
    const [requestA, requestB] = [open('a', link), open('b', link)];
    requestA();
    calls[0]?.encodeAttempt(1, 0);
    requestB();
    calls[1]?.fail(localError('UNKNOWN_OP', 'no such operation', { op: 'progress' }));
    expect(log).to.deep.equal(['b unavailable']);
  });
});
