import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import net from 'node:net';
import { createInterface } from 'node:readline';
import type { DiskFaults, DiskSetup, TraceEvent } from './disk-faults.ts';
import { UnsyncedTracker } from './unsynced.ts';

// Preloaded into a node's process with `--import`. It patches `node:fs` to inject the faults that the chaos test
// requests, and tracks what a power loss would destroy. `SimDisk` cannot serve here, because the subject is the unchanged
// program on a real file system, whose files must outlive the process.

const setup = Reflect.get(globalThis, 'diskSetup') as DiskSetup;
const realFs = { ...fs };
const unsynced = new UnsyncedTracker();
/** The open files of the data directory. */
const paths = new Map<number, string>();
let faults: DiskFaults = setup.orders ?? {};
let pointCount = 0;
let syncCount = 0;
/** Whether a write was cut short since the disk became full. */
let hadShortWrite = false;
/** The completion callbacks of stalled syncs. */
const stalledSyncs: (() => void)[] = [];

const openForAppend = (path: string | undefined) =>
  path === undefined ? undefined : realFs.openSync(path, 'a');
const pointsFile = openForAppend(setup.points);
const traceFile = openForAppend(setup.trace);

type Event = TraceEvent extends infer Each ? (Each extends unknown ? Omit<Each, 'at'> : never) : never;

function trace(event: Event): void {
  if (traceFile === undefined) return;
  const at = performance.timeOrigin + performance.now();
  realFs.writeSync(traceFile, `${JSON.stringify({ ...event, at })}\n`);
}

function isInDataDirectory(path: unknown): path is string {
  return typeof path === 'string' && (path === setup.data || path.startsWith(`${setup.data}/`));
}

function crash(seed: number | undefined, isAllLost = false): void {
  if (seed !== undefined) unsynced.simulatePowerLoss(seed, isAllLost);
  process.kill(process.pid, 'SIGKILL');
  // Block until the signal terminates the process.
  for (;;) sleep(1_000);
}

function sleep(milliseconds: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, milliseconds);
}

/** Runs a file operation, and crashes before or after it if this is the chosen point. */
function withCrashPoint<T>(label: string, operation: () => T): T {
  pointCount += 1;
  const isCrashPoint = pointCount === setup.crashAt;
  if (pointsFile !== undefined) realFs.writeSync(pointsFile, `${pointCount} ${label}\n`);
  if (isCrashPoint && setup.moment === 'before') crash(setup.powerCut);
  const result = operation();
  if (isCrashPoint) crash(setup.powerCut);
  return result;
}

function errnoError(code: 'EIO' | 'ENOSPC', syscall: string): NodeJS.ErrnoException {
  const message = code === 'EIO' ? 'i/o error' : 'no space left on device';
  return Object.assign(new Error(`${code}: ${message}, ${syscall}`), { code, syscall });
}

fs.openSync = (path, flags, mode) => {
  const isNew = isInDataDirectory(path) && !realFs.existsSync(path);
  const file = realFs.openSync(path, flags, mode);
  if (!isInDataDirectory(path)) return file;
  paths.set(file, path);
  if (isNew) unsynced.onCreate(path);
  return file;
};

fs.closeSync = file => {
  realFs.closeSync(file);
  paths.delete(file);
};

function hasBytesAt(file: number, position: number, bytes: Buffer): boolean {
  if (position + bytes.length > realFs.fstatSync(file).size) return false;
  const content = Buffer.alloc(bytes.length);
  realFs.readSync(file, content, 0, content.length, position);
  return content.equals(bytes);
}

fs.writeSync = ((file: number, buffer: Buffer, offset: number, length: number, position: number) => {
  const path = paths.get(file);
  if (path === undefined) return realFs.writeSync(file, buffer, offset, length, position);
  // A node that starts overwrites its files with their own content. That needs no space, and puts nothing at risk.
  if (hasBytesAt(file, position, buffer.subarray(offset, offset + length)))
    return withCrashPoint(`overwrite ${path}`, () =>
      realFs.writeSync(file, buffer, offset, length, position),
    );
  if (faults.full && hadShortWrite) throw errnoError('ENOSPC', 'write');
  hadShortWrite = faults.full === true;
  const allowedBytes = hadShortWrite ? Math.floor(length / 2) : length;
  if (allowedBytes === 0) throw errnoError('ENOSPC', 'write');
  return withCrashPoint(`write ${path}`, () => {
    const written = realFs.writeSync(file, buffer, offset, allowedBytes, position);
    unsynced.onWrite(path, position, written);
    trace({ kind: 'write', path, text: buffer.toString('utf8', offset, offset + written) });
    return written;
  });
}) as typeof fs.writeSync;

fs.ftruncateSync = (file, length = 0) => {
  const path = paths.get(file);
  if (path === undefined) return realFs.ftruncateSync(file, length);
  withCrashPoint(`truncate ${path}`, () => {
    realFs.ftruncateSync(file, length);
    unsynced.onTruncate(path, length ?? 0);
  });
};

function patchedAsyncFsync(name: 'fsync' | 'fdatasync') {
  return (file: number, done: (error: NodeJS.ErrnoException | null) => void): void => {
    const path = paths.get(file);
    if (path === undefined) {
      realFs[name](file, done);
      return;
    }
    pointCount += 1;
    const point = pointCount;
    if (pointsFile !== undefined) realFs.writeSync(pointsFile, `${point} ${name} ${path}\n`);
    if (point === setup.crashAt && setup.moment === 'before') crash(setup.powerCut);
    syncCount += 1;
    const call = syncCount;
    const syncedUpTo = unsynced.writtenEnd(path);
    trace({ kind: 'sync', path, call });
    if (faults.lying) {
      setImmediate(() => done(null));
      return;
    }
    const isFailing = faults.failing === true;
    realFs[name](file, error => {
      const complete = () => {
        if (error === null && !isFailing) {
          unsynced.onSync(path, syncedUpTo);
          trace({ kind: 'synced', call });
        }
        if (point === setup.crashAt) crash(setup.powerCut);
        done(isFailing ? errnoError('EIO', name) : error);
      };
      const { delay = 0 } = faults;
      if (faults.stalled) stalledSyncs.push(complete);
      else if (delay > 0) setTimeout(complete, delay);
      else complete();
    });
  };
}

fs.fsync = patchedAsyncFsync('fsync') as typeof fs.fsync;
fs.fdatasync = patchedAsyncFsync('fdatasync') as typeof fs.fdatasync;

fs.fsyncSync = file => {
  const path = paths.get(file);
  if (path === undefined) return realFs.fsyncSync(file);
  if (faults.failing) throw errnoError('EIO', 'fsync');
  sleep(faults.delay ?? 0);
  withCrashPoint(`fsync ${path}`, () => {
    syncCount += 1;
    const call = syncCount;
    trace({ kind: 'sync', path, call });
    const syncedUpTo = unsynced.writtenEnd(path);
    realFs.fsyncSync(file);
    unsynced.onSync(path, syncedUpTo);
    trace({ kind: 'synced', call });
  });
};

fs.renameSync = (from, to) => {
  if (!isInDataDirectory(from) || !isInDataDirectory(to)) return realFs.renameSync(from, to);
  withCrashPoint(`rename ${to}`, () => {
    unsynced.beforeRename(from, to);
    realFs.renameSync(from, to);
  });
};

fs.unlinkSync = path => {
  if (!isInDataDirectory(path)) return realFs.unlinkSync(path);
  withCrashPoint(`remove ${path}`, () => {
    realFs.unlinkSync(path);
    unsynced.onRemove(path);
  });
};

syncBuiltinESMExports();

if (traceFile !== undefined) {
  const socketPrototype = net.Socket.prototype as unknown as {
    _write(chunk: Buffer | string, encoding: BufferEncoding, done: unknown): void;
    _writev(chunks: { chunk: Buffer | string }[], done: unknown): void;
  };
  const { _write, _writev } = socketPrototype;
  socketPrototype._write = function (chunk, encoding, done) {
    trace({ kind: 'send', text: chunk.toString() });
    _write.call(this, chunk, encoding, done);
  };
  socketPrototype._writev = function (chunks, done) {
    trace({ kind: 'send', text: chunks.map(({ chunk }) => chunk.toString()).join('') });
    _writev.call(this, chunks, done);
  };
}

if (setup.control !== undefined) {
  const socket = net.connect(setup.control, () => socket.write(`${setup.node}\n`));
  socket.unref();
  socket.on('error', () => {});
  const commands = createInterface(socket).on('error', () => {});
  commands.on('line', line => {
    faults = JSON.parse(line) as DiskFaults;
    hadShortWrite = false;
    if (faults.powerCut !== undefined) crash(faults.powerCut, faults.isAllLost);
    if (!faults.stalled) for (const end of stalledSyncs.splice(0)) end();
    socket.write('done\n');
  });
}
