import { SnapshotReader } from '../../server/disk/snapshot-format.ts';
import { type Client, NATIVE_WATCH_TERMS, type Notification } from '../../server/ports/requests.ts';
import { ImageReader } from '../../server/state/image.ts';
import type { Request } from '../../src/wire/ops.ts';
import type { ReplyOf } from '../../src/wire/replies.ts';
import type { Outcome } from '../../src/wire/reply.ts';
import { checkBackup } from '../checks/backups.ts';
import type { Invariants } from '../checks/invariants.ts';
import { violated } from '../checks/violation.ts';
import { weighted } from '../generator/key-operations.ts';
import { CURRENT_BUILD } from '../world/builds.ts';
import { MS } from '../world/event-loop.ts';
import type { SimNode } from '../world/sim-node.ts';
import { type ClientContext, RequestSender } from './attempt.ts';

/** The share of a node's callbacks that a request for its hash or its status follows, so that a busy node gets the most. */
const PROBE_SHARE = 0.005;
/** The share at a node that has many entries to apply, or a snapshot to load. */
const LAGGING_PROBE_SHARE = 0.2;
const LAGGING_ENTRIES = 20;

/** A client that takes and restores backups, asks for snapshots, holds the feature level and compares hashes. */
export class Administrator {
  readonly attempts: RequestSender;
  readonly #context: ClientContext;
  readonly #invariants: Invariants;

  constructor(context: ClientContext, invariants: Invariants) {
    const { rng, nodes } = context;
    this.#context = context;
    this.#invariants = invariants;
    this.attempts = new RequestSender(context);
    const ignore = () => {};
    this.attempts.repeat(2_000 * MS, () =>
      weighted(rng, [
        [3, () => this.#backUp(rng.pick(nodes))],
        [2, () => this.attempts.send({ op: 'snapshot', timeout: 3_000 }, ignore)],
        [1, () => this.attempts.send({ op: 'hold-level', on: rng.chance(0.4), timeout: 3_000 }, ignore)],
      ]),
    );
  }

  afterCallback(node: SimNode): void {
    const { rng, timeline, guard } = this.#context;
    const { commitIndex = 0, lastApplied = 0 } = node.raft?.state ?? {};
    const share = commitIndex - lastApplied > LAGGING_ENTRIES ? LAGGING_PROBE_SHARE : PROBE_SHARE;
    if (this.attempts.isStopped || !rng.chance(share)) return;
    const request = { op: rng.chance(0.7) ? 'hash' : 'status' } as const;
    timeline.after(0, () =>
      node.request(request, outcome => guard(() => this.#checkProbe(node, request, outcome))),
    );
  }

  /** Only `status` may omit the hash. */
  #checkProbe({ id, replica }: SimNode, request: Request, outcome: Outcome): void {
    this.#context.replyChecker.checkReply(id, request, outcome, 0, 0);
    if (!outcome.ok || replica === undefined || (request.op === 'status' && !outcome.hash)) return;
    const { applied, hash } = outcome as ReplyOf<'hash'>;
    if (hash === '') violated('equal hashes at equal indexes', `${id} replies with an empty hash`);
    if (applied > 0) this.#invariants.checkHash(id, applied, hash);
  }

  #backUp(node: SimNode): void {
    const { model, guard, replyChecker } = this.#context;
    // This version cannot read what the next one writes.
    if (node.build !== CURRENT_BUILD) return;
    const { minRev } = replyChecker;
    const download = new Download(this.#context, this.attempts);
    node.request(
      { op: 'backup', timeout: 5_000 },
      outcome =>
        guard(() => {
          if (!outcome.ok) return;
          const { rev, applied, hash } = outcome as ReplyOf<'backup'>;
          if (rev < minRev)
            violated('a backup has every acknowledged write', `${node.id}: ${rev} of ${minRev}`);
          this.#invariants.checkHash(node.id, applied, hash);
          const reader = new SnapshotReader(new ImageReader());
          reader.add(Buffer.from(download.text));
          checkBackup(`the backup of ${node.id}`, reader.loaded?.state, rev, model);
        }),
      download,
    );
  }
}

/** The connection of a backup. Its client sometimes stops reading, so that writes and faults happen meanwhile. */
class Download implements Client {
  readonly watchTerms = NATIVE_WATCH_TERMS;
  readonly isStalled = false;
  readonly isClosed = false;
  text = '';
  readonly #context: ClientContext;
  readonly #client: Pick<RequestSender, 'isStopped'>;
  #readsAgainAt = 0;

  /** Once `client` is stopped, it reads the rest at once, so that the backup ends with the run. */
  constructor(context: ClientContext, client: Pick<RequestSender, 'isStopped'>) {
    this.#context = context;
    this.#client = client;
  }

  get isFull(): boolean {
    return !this.#client.isStopped && this.#context.timeline.now < this.#readsAgainAt;
  }

  push(notifications: readonly Notification[]): void {
    const { rng, timeline } = this.#context;
    for (const { fields } of notifications) this.text += fields.chunk;
    if (rng.chance(this.#readsAgainAt === 0 ? 0.5 : 0.01))
      this.#readsAgainAt = timeline.now + rng.exponential(500 * MS);
  }

  setListener(): void {}
}
