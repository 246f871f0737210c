import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { type Channel, OutputQueue } from '../../../cli/program/output-queue.ts';
import { LogReader } from '../../../tools/shared/log-reader.ts';
import { slow } from '../../shared/long.ts';
import { skipWithoutProc } from '../../shared/skip.ts';

slow.describe('the queue of a pipe', () => {
  let directory: string;
  let log: LogReader;
  let queue: OutputQueue;
  let dropped: number[];
  let channels: Record<'data' | 'log', Channel>;

  before(function () {
    skipWithoutProc(this);
  });
  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), 'raftline-queue-'));
    log = await LogReader.open('pipe', join(directory, 'pipe'));
    dropped = [];
    queue = new OutputQueue(count => dropped.push(count));
    const onError = (error: Error) => expect.fail(error.message);
    channels = { data: { fd: log.fd, isData: true, onError }, log: { fd: log.fd, isData: false, onError } };
  });
  afterEach(async () => {
    await log.close();
    rmSync(directory, { recursive: true });
  });

  /** Queues a line of 1 KiB, and returns its name. */
  function push(kind: 'data' | 'log', number: number): string {
    queue.push(channels[kind], Buffer.from(`${`${kind}-${number}`.padEnd(1_023)}\n`));
    return `${kind}-${number}`;
  }

  it('drops the oldest log lines beyond 1 MiB, and keeps all data and the order', async () => {
    await log.stall();
    const lines = Array.from({ length: 1_500 }, (_, number) => [push('data', number), push('log', number)]);
    expect(queue.hasRoomForData, 'there is room for data').to.equal(false);
    log.resume();
    await log.waitFor('log-1499');
    await queue.flushUnlessStalled();
    expect({ lines: log.text.trim().split(/\s+/), dropped }).to.deep.equal({
      lines: lines.flatMap((pair, number) => (number < 1_500 - 1_024 ? pair.slice(0, 1) : pair)),
      dropped: [1_500 - 1_024],
    });
  });

  it('does not take a blocked event loop for a stalled reader', async () => {
    push('log', 1);
    const flushed = queue.flushUnlessStalled();
    execFileSync('head', ['-c', '1', join(directory, 'pipe')]);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300);
    await flushed;
    expect(queue.isEmpty, 'the queue is empty').to.equal(true);
  });
});
