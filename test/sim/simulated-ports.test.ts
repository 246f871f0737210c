import { expect } from 'chai';
import type { FileSystem } from '../../server/disk/file-system.ts';
import { Rng } from '../../sim/core/rng.ts';
import { Timeline } from '../../sim/core/timeline.ts';
import { SimDisk } from '../../sim/disk/sim-disk.ts';
import { EventLoop, MS } from '../../sim/world/event-loop.ts';
import { long, slow } from '../shared/long.ts';

interface Machine {
  readonly disk: SimDisk;
  readonly files: FileSystem;
  readonly timeline: Timeline;
}

function machine(seed: number): Machine {
  const timeline = new Timeline();
  const disk = new SimDisk({
    rng: new Rng(seed),
    after: (delay, run) => void timeline.after(delay, run),
    onDurable: () => {},
  });
  return { disk, files: disk.filesFor(run => run()), timeline };
}

function write(files: FileSystem, fd: number, text: string, position: number): number {
  return files.write(fd, Buffer.from(text), 0, text.length, position);
}

/** The content of a file, or undefined if the file does not exist. */
function contentOf({ disk }: Machine, path: string): string | undefined {
  const files = disk.filesFor(run => run());
  try {
    const buffer = Buffer.alloc(64);
    return buffer.toString('latin1', 0, files.read(files.open(path, 'r'), buffer, 0, 64, 0));
  } catch {
    return undefined;
  }
}

/** The possible contents of a file after a power loss, collected over many seeds. */
function contentAfterCrash(path: string, prepare: (machine: Machine) => void): Set<string | undefined> {
  const contents = new Set<string | undefined>();
  for (let seed = 0; seed < 2_000; seed += 1) {
    const simulated = machine(seed);
    prepare(simulated);
    simulated.disk.losePower();
    contents.add(contentOf(simulated, path));
  }
  return contents;
}

describe('the simulated disk', () => {
  slow.it(
    'a crash keeps synced bytes and an arbitrary part of the unsynced bytes, sometimes followed by NUL bytes',
    () => {
      const contents = contentAfterCrash('/a', ({ files }) => {
        const fd = files.open('/a', 'a');
        write(files, fd, 'kept', 0);
        files.fsyncNow(fd);
        files.fsyncNow(files.open('/', 'r'));
        write(files, fd, 'new', 4);
      });
      expect([...contents]).to.have.members([
        ...['kept', 'keptn', 'keptne', 'keptnew'],
        ...['kept\0', 'kept\0\0', 'kept\0\0\0', 'keptn\0', 'keptn\0\0', 'keptne\0'],
      ]);
    },
  );

  long.it('a crash may lose a synced file whose directory was not synced', () => {
    const contents = contentAfterCrash('/a', ({ files }) => {
      const fd = files.open('/a', 'a');
      write(files, fd, 'a', 0);
      files.fsyncNow(fd);
    });
    expect([...contents]).to.have.members([undefined, 'a']);
  });

  long.it('a crash may either keep or undo an unsynced rename', () => {
    const contents = contentAfterCrash('/a', ({ files }) => {
      for (const [path, text] of [
        ['/a', 'old'],
        ['/b', 'new'],
      ] as const) {
        const fd = files.open(path, 'w');
        write(files, fd, text, 0);
        files.fsyncNow(fd);
        files.close(fd);
      }
      files.fsyncNow(files.open('/', 'r'));
      files.rename('/b', '/a');
    });
    expect([...contents]).to.have.members(['old', 'new']);
  });

  long.it('a sync covers only what was written before it started', () => {
    const contents = contentAfterCrash('/a', ({ files, timeline }) => {
      const fd = files.open('/a', 'a');
      files.fsyncNow(files.open('/', 'r'));
      write(files, fd, 'x', 0);
      files.fdatasync(fd, () => {});
      write(files, fd, 'y', 1);
      timeline.step(1_000 * MS);
    });
    expect([...contents]).to.have.members(['x', 'xy', 'x\0']);
  });

  it('a full disk writes a part of the bytes, and then fails with ENOSPC', () => {
    const { disk, files } = machine(1);
    const fd = files.open('/a', 'a');
    disk.freeBytes = 3;
    expect(write(files, fd, 'abcde', 0)).to.equal(3);
    expect(() => write(files, fd, 'de', 3)).to.throw('ENOSPC');
    files.truncate(fd, 0);
    expect(write(files, fd, 'ab', 0)).to.equal(2);
  });
});

describe('the simulated process', () => {
  function loop(rate: number): { loop: EventLoop; timeline: Timeline; seen: string[] } {
    const timeline = new Timeline();
    const onThrow = (error: unknown) => {
      throw error;
    };
    return {
      loop: new EventLoop({ timeline, rng: new Rng(1), rate, onThrow, afterCallback: () => {} }),
      timeline,
      seen: [],
    };
  }

  function advanceTime(timeline: Timeline, milliseconds: number): void {
    const until = timeline.now + milliseconds * MS;
    while (timeline.step(until));
  }

  it('a resumed process fires each overdue timer once, before it handles queued messages', () => {
    const { loop: process, timeline, seen } = loop(1);
    process.clock.every(10, () => seen.push('tick'));
    process.pause();
    process.runIoCallback(() => seen.push('message'));
    advanceTime(timeline, 100);
    expect(seen).to.deep.equal([]);
    process.resume();
    advanceTime(timeline, 1);
    expect(seen).to.deep.equal(['tick', 'message']);
  });

  it('a process that has exited runs no callbacks', () => {
    const { loop: process, timeline, seen } = loop(1);
    process.clock.after(10, () => seen.push('timer'));
    process.clock.soon(() => seen.push('soon'));
    process.end();
    process.runIoCallback(() => seen.push('message'));
    advanceTime(timeline, 100);
    expect(seen).to.deep.equal([]);
  });

  it('the clock of a process can run fast or slow', () => {
    const { loop: process, timeline } = loop(1.5);
    advanceTime(timeline, 100);
    expect(process.clock.now()).to.be.closeTo(150, 0.1);
  });
});
