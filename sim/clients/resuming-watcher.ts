import { isDeepStrictEqual } from 'node:util';
import {
  type Client,
  type ClientListener,
  NATIVE_WATCH_TERMS,
  type Notification,
} from '../../server/ports/requests.ts';
import type { Outcome } from '../../src/wire/reply.ts';
import { violated } from '../checks/violation.ts';
import { changesOf, chooseTarget, NO_EVENT_IS_SKIPPED, type WatchTarget } from '../checks/watch-proofs.ts';
import { compareStrings } from '../model/keys.ts';
import { abbreviate } from '../model/replies.ts';
import { MS } from '../world/event-loop.ts';
import type { SimNode } from '../world/sim-node.ts';
import { type ClientContext, RequestSender } from './attempt.ts';

interface WatchMessage {
  readonly rev: number;
  readonly events?: readonly { readonly key: string; readonly value?: string }[];
  readonly closed?: object;
}

/**
 * Resumes watches as etcd's clients do, around the last compacted change of their keys. Each watch must be
 * refused, or get every event of the whole log from its first revision on.
 */
export function resumeIdleWatches(context: ClientContext): RequestSender {
  const { rng, model, nodes, timeline } = context;
  const attempts = new RequestSender(context);
  attempts.repeat(400 * MS, () => {
    const node = rng.pick(nodes);
    const compacted = node.replica?.store.history.compacted ?? 0;
    // Nobody may watch from before a requested compaction, so most watches aim at the revisions after it.
    const target = chooseTarget(
      rng,
      model,
      rng.chance(0.9) ? Math.min(model.compacted + 1, compacted) : 0,
      compacted,
    );
    // The client may also have missed some compacted changes.
    let from = rng.chance(0.7) ? compacted : rng.between(0, compacted);
    while (from > 0 && changesOf(model, target, from).length === 0) from -= 1;
    from = Math.max(1, from + rng.pick([-1, 0, 0, 1, 1]));
    for (let count = rng.pick([1, 1, 3]); count > 0; count -= 1) {
      const watch = new ResumedWatch(context, node, target, from);
      timeline.after(rng.exponential(500 * MS), () => watch.finish());
    }
  });
  return attempts;
}

class ResumedWatch implements Client {
  readonly watchTerms = { ...NATIVE_WATCH_TERMS, skipsCompacted: true };
  readonly isFull = false;
  readonly isStalled = false;
  isClosed = false;
  readonly #context: ClientContext;
  readonly #node: SimNode;
  readonly #process: SimNode['process'];
  readonly #target: WatchTarget;
  /** The first revision that has not been compared with the log. */
  #nextRev: number;
  #isOpen = false;
  #listener: ClientListener | undefined;

  constructor(context: ClientContext, node: SimNode, target: WatchTarget, from: number) {
    this.#context = context;
    this.#node = node;
    this.#process = node.process;
    this.#target = target;
    this.#nextRev = from;
    const request = { op: 'watch', ...target, from, prev: true } as const;
    const onReply = ({ ok }: Outcome): void => {
      this.#isOpen = ok;
    };
    node.request(request, onReply, this);
  }

  /** Asks for the watch's progress, which shows the events that never came, and closes it. */
  finish(): void {
    const { guard, timeline } = this.#context;
    if (this.#node.process !== this.#process) return;
    this.#node.request(
      { op: 'progress', timeout: 500 },
      outcome => {
        if (outcome.ok && this.#isOpen) guard(() => this.#check({ rev: outcome.rev }));
        timeline.after(0, () => this.#close());
      },
      this,
    );
  }

  push(notifications: readonly Notification[]): void {
    for (const { json } of notifications) {
      const message = JSON.parse(`{${json}}`) as WatchMessage;
      if (message.closed !== undefined) this.#isOpen = false;
      else this.#context.guard(() => this.#check(message));
    }
  }

  #check({ rev, events = [] }: WatchMessage): void {
    const fail = (problem: string) =>
      violated(NO_EVENT_IS_SKIPPED, `${abbreviate(this.#target)} at ${this.#node.id}: ${problem}`);
    if (events.length > 0 && rev < this.#nextRev) fail(`${rev} came when ${this.#nextRev} was next`);
    for (; this.#nextRev <= rev; this.#nextRev += 1) {
      const changes = changesOf(this.#context.model, this.#target, this.#nextRev);
      const expected = changes.map(({ key, after }) => ({ key, value: after.value }));
      const actual = (this.#nextRev === rev ? events : []).map(({ key, value = null }) => ({ key, value }));
      actual.sort((a, b) => compareStrings(a.key, b.key));
      if (!isDeepStrictEqual(actual, expected))
        fail(`${this.#nextRev} has ${abbreviate(expected)}, but the watch got ${abbreviate(actual)}`);
    }
  }

  setListener(listener: ClientListener): void {
    if (this.isClosed) listener.onClose();
    else this.#listener = listener;
  }

  #close(): void {
    if (this.#node.process !== this.#process) return;
    this.#process?.loop.runIoCallback(() => {
      this.isClosed = true;
      this.#listener?.onClose();
    });
  }
}
