/*
 * Records where this process creates real timers, servers, sockets, threads and child processes. It wraps their
 * constructors, since Node.js does not list timers that are unref'd, and `async_hooks` would slow down every
 * promise.
 */
import { ChildProcess } from 'node:child_process';
import { subscribe } from 'node:diagnostics_channel';
import { syncBuiltinESMExports } from 'node:module';
import { Server, Socket } from 'node:net';
import timers from 'node:timers';
import timerPromises from 'node:timers/promises';
import { inspect } from 'node:util';
import { Worker } from 'node:worker_threads';

const PROJECT_URL = new URL('../..', import.meta.url).href;
/** Its servers reserve ports until the process exits. */
const PORT_RESERVATIONS_URL = `${PROJECT_URL}tools/shared/free-ports.ts`;
const MIN_PRUNED_SIZE = 256;
const MAX_FRAMES = 16;

/** The creation of a resource. Its stack is formatted only on demand, since that is the expensive part. */
export class Origin {
  readonly kind: 'timer' | 'server' | 'socket' | 'thread' | 'child process';
  readonly #error: Error;

  constructor(kind: Origin['kind']) {
    this.kind = kind;
    const { stackTraceLimit } = Error;
    Error.stackTraceLimit = MAX_FRAMES;
    this.#error = new Error();
    Error.stackTraceLimit = stackTraceLimit;
  }

  /** The stack frames in this project. There are none if Node.js or a library has created the resource for itself. */
  get frames(): readonly string[] {
    const all = (this.#error.stack ?? '')
      .split('\n')
      .filter(line => /:\d+:\d+\)?$/.test(line) && !line.includes(import.meta.url));
    const isOurs = (frame = '') =>
      frame.includes(PROJECT_URL) && !frame.includes(`${PROJECT_URL}node_modules/`);
    if (this.kind === 'timer' && !isOurs(all[0])) return [];
    if (this.kind === 'thread' && !isOurs(all.find(frame => !/[ (]node:/.test(frame)))) return [];
    if (all.some(frame => frame.includes(PORT_RESERVATIONS_URL))) return [];
    return all.filter(frame => isOurs(frame)).map(frame => frame.trim());
  }
}

interface Lifetime {
  isOpen(): boolean;
  /** Whether it has been told to end, and may only be waiting for a CPU. It is then ended without a report. */
  isEnding?(): boolean;
  /** Missing if the resource cannot be ended. */
  end?(): void;
}

/** Keeps the resources that are open, each with the owner that `onCreate` has named. */
export class ResourceTracker<Owner> {
  // Weak, so that tracking does not show in tests of the heap. Node.js holds every resource that is still open.
  #references: WeakRef<object>[] = [];
  readonly #records = new WeakMap<object, Lifetime & { origin: Origin; owner: Owner }>();
  readonly #onCreate: (origin: Origin) => Owner;
  #pruneAtSize = MIN_PRUNED_SIZE;

  /** Must run before any module keeps a reference to a timer function. */
  constructor(onCreate: (origin: Origin) => Owner) {
    this.#onCreate = onCreate;
    for (const name of ['setTimeout', 'setInterval'] as const) {
      observe<unknown, NodeJS.Timeout & { _destroyed?: boolean }>(timers, name, (_, timer) =>
        this.#add('timer', timer, { isOpen: () => !timer._destroyed, end: () => timers.clearTimeout(timer) }),
      );
      Object.assign(globalThis, { [name]: timers[name] });
    }
    observe<unknown, Promise<unknown>>(timerPromises, 'setTimeout', (_, promise) =>
      // A handler would hide an unhandled rejection, so the state of the promise is inspected instead.
      this.#add('timer', promise, {
        isOpen: () => /^Promise \{\s+<pending>/.test(inspect(promise, { depth: 0 })),
      }),
    );
    observe<Server>(Server.prototype, 'listen', server =>
      this.#add('server', server, { isOpen: () => server.listening, end: () => server.close() }),
    );
    observe<ChildProcess>(ChildProcess.prototype, 'spawn', child =>
      this.#add('child process', child, {
        isOpen: () => child.exitCode === null && child.signalCode === null,
        isEnding: () => child.killed,
        end: () => killWithGroup(child),
      }),
    );
    const terminated = new WeakSet<Worker>();
    observe<Worker>(Worker.prototype, 'terminate', worker => terminated.add(worker));
    subscribe('worker_threads', message => {
      const { worker } = message as { worker: Worker };
      this.#add('thread', worker, {
        isOpen: () => worker.threadId !== -1,
        isEnding: () => terminated.has(worker),
        end: () => worker.terminate(),
      });
    });
    // These cannot be left behind: a socket ends with its server, and such a signal cannot be cancelled.
    observe(Socket.prototype, 'connect', () => onCreate(new Origin('socket')));
    observe(globalThis, 'fetch', () => onCreate(new Origin('socket')));
    observe(AbortSignal, 'timeout', () => onCreate(new Origin('timer')));
    syncBuiltinESMExports();
  }

  /** The origins of the open resources that this project has created. */
  open(isOwner: (owner: Owner) => boolean): Origin[] {
    return this.#references.flatMap(reference => {
      const record = this.#ownRecord(reference, isOwner);
      return record === undefined || record.isEnding?.() ? [] : [record.origin];
    });
  }

  /** Ends the resources with these origins, and the owner's that have ignored a signal so far. It forgets them too. */
  end(origins: readonly Origin[], isOwner: (owner: Owner) => boolean): void {
    for (const reference of this.#references.splice(0)) {
      const record = this.#ownRecord(reference, isOwner);
      if (record !== undefined && (origins.includes(record.origin) || record.isEnding?.())) record.end?.();
      else if (this.#openRecord(reference) !== undefined) this.#references.push(reference);
    }
  }

  #ownRecord(reference: WeakRef<object>, isOwner: (owner: Owner) => boolean) {
    const record = this.#openRecord(reference);
    return record !== undefined && isOwner(record.owner) && record.origin.frames.length > 0
      ? record
      : undefined;
  }

  #openRecord(reference: WeakRef<object>) {
    const resource = reference.deref();
    const record = resource && this.#records.get(resource);
    return record?.isOpen() ? record : undefined;
  }

  #add(kind: Origin['kind'], resource: object, lifetime: Lifetime): void {
    const origin = new Origin(kind);
    this.#records.set(resource, { origin, owner: this.#onCreate(origin), ...lifetime });
    this.#references.push(new WeakRef(resource));

    if (this.#references.length < this.#pruneAtSize) return;
    this.#references = this.#references.filter(reference => {
      const other = reference.deref();
      // A server may not be listening yet.
      return other instanceof Server || this.#openRecord(reference) !== undefined;
    });
    this.#pruneAtSize = Math.max(MIN_PRUNED_SIZE, 2 * this.#references.length);
  }
}

/** A detached child leads a process group, which has its id. Its own children are in that group. */
function killWithGroup(child: ChildProcess): void {
  try {
    if (child.pid !== undefined) process.kill(-child.pid, 'SIGKILL');
  } catch {
    // There is no such group.
  }
  child.kill('SIGKILL');
}

/** Calls `onCall` after each call of a method. The proxy keeps its properties, such as `util.promisify.custom`. */
function observe<Self, Result = unknown>(
  holder: object,
  name: string,
  onCall: (self: Self, result: Result) => void,
): void {
  const proxy = new Proxy(Reflect.get(holder, name), {
    apply(method, self, args) {
      const result = Reflect.apply(method, self, args) as Result;
      onCall(self, result);
      return result;
    },
  });
  Reflect.set(holder, name, proxy);
}
