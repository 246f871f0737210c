/** A node with only its watches, and a client whose capacity a test controls. */

import {
  type Client,
  type ClientListener,
  NATIVE_WATCH_TERMS,
  type Notification,
  type Responder,
} from '../../../server/ports/requests.ts';
import { Watches } from '../../../server/replica/watches/watches.ts';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import type { WatchRequest } from '../../../src/wire/ops.ts';
import type { ResponderFields } from '../../shared/responders.ts';
import { Call, FakeNode, type Fields } from './fake-node.ts';

export class FakeClient implements Client {
  readonly pushed: Fields[] = [];
  /** The number of revisions in each push. */
  readonly batchSizes: number[] = [];
  readonly watchTerms = NATIVE_WATCH_TERMS;
  isClosed = false;
  isStalled = false;
  listener: ClientListener | undefined;
  /** How many more notifications it takes before it is full. A batch may exceed that. */
  capacity: number;

  constructor(capacity = Number.POSITIVE_INFINITY) {
    this.capacity = capacity;
  }

  get isFull(): boolean {
    return this.capacity <= 0;
  }

  push(notifications: readonly Notification[]): void {
    for (const { fields } of notifications) this.pushed.push(fields);
    if (notifications[0]?.revision !== undefined) this.batchSizes.push(notifications.length);
    this.capacity -= notifications.length;
  }

  setListener(listener: ClientListener): void {
    this.listener = listener;
    if (this.isClosed) listener.onClose();
  }

  read(capacity = Number.POSITIVE_INFINITY): void {
    this.capacity = capacity;
    this.listener?.onDrain();
  }

  /** The revision of each notification, `p` and the revision for progress, or the code that closed the watch. */
  get log(): string {
    return this.pushed
      .map(({ rev = 'cluster', progress, closed }) => closed?.code ?? `${progress ? 'p' : ''}${rev}`)
      .join(' ');
  }
}

/** Takes early acknowledgements, like a stream of the etcd port. */
export class FakeStream extends FakeClient {
  override readonly watchTerms = { ...NATIVE_WATCH_TERMS, ack: 'before barrier' } as const;
}

export class WatchingNode extends FakeNode {
  /** The read barriers that are held back; undefined while they pass at once. */
  barriers: { responder: Responder; run: () => void }[] | undefined;
  readonly reads = {
    isWaiting: false,
    confirmedAt: Number.POSITIVE_INFINITY,
    whenLoaded: (_: Responder, run: () => void) => run(),
    isPaused: false,
    confirm: (responder: Responder, run: () => void): void => {
      if (this.barriers === undefined) run();
      else this.barriers.push({ responder, run });
    },
  };
  readonly watches = new Watches(this.context, this.reads, { events: [] }, DEFAULT_TIMING);

  watch(client: Client, fields: object = { prefix: '' }, responder: ResponderFields = {}): Call {
    const call = new Call({ client, ...responder });
    this.watches.watch({ op: 'watch', ...fields } as WatchRequest, call);
    return call;
  }

  /** Applies writes in one Ready cycle, without running the event loop. */
  set(count = 1, value = '', key = '/a'): void {
    for (let n = 0; n < count; n += 1) {
      this.store.put(key, value);
      this.store.commit();
    }
    this.watches.afterReadyCycle();
  }

  /** Applies writes and dispatches them. */
  write(count = 1, value = '', key = '/a'): void {
    this.set(count, value, key);
    this.clock.run();
  }

  sweepAt(time: number): void {
    this.clock.time = time;
    this.watches.sweep();
  }
}
