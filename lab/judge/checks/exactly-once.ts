import { excerpt, Violation } from '../violation.ts';
import type { Check, CheckContext } from './check.ts';
import { WRITES_BEYOND_SNAPSHOT } from './compaction.ts';
import {
  FAST_POLL_INTERVAL_MS,
  MESSAGE_DELAY_MS,
  OPTIONAL_REPLY_TIMEOUT_MS,
  requestAtLeader,
} from './moves.ts';

const FIRST_STAGE_WITH_SNAPSHOTS = 7;

interface Write {
  readonly op: 'set';
  readonly key: string;
  readonly value: string;
  readonly session: number;
  readonly seq: number;
}

async function openSession(context: CheckContext): Promise<number> {
  const { session } = await requestAtLeader(context, { op: 'session' }, 'exactlyOnce');
  if (Number.isSafeInteger(session)) return Number(session);
  throw new Violation('protocol', 'the reply to {"op":"session"} lacks an integer "session"');
}

/** Sends a write until it is acknowledged, and resolves with the value that its key has afterwards. */
async function writeAndRead(context: CheckContext, write: Omit<Write, 'session' | 'seq'>): Promise<unknown> {
  context.cluster.recording.addStep(`send ${JSON.stringify(write)}`);
  await requestAtLeader(context, write, 'exactlyOnce');
  return (await requestAtLeader(context, { op: 'get', key: write.key }, 'exactlyOnce')).value;
}

/** Lets another client overwrite a write, which is then retried after `fault`. `hint` explains a second application. */
async function retryAfter(
  context: CheckContext,
  { session, seq }: Pick<Write, 'session' | 'seq'>,
  hint: string,
  fault?: (write: Write) => Promise<void>,
): Promise<void> {
  const write: Write = { op: 'set', key: `/session-${session}/${seq}`, value: 'first', session, seq };
  if ((await writeAndRead(context, write)) !== write.value) {
    const message = `the new write ${JSON.stringify(write)} was acknowledged, but not applied`;
    const advice =
      'Give each session its own id and its own last seq. Skip a write only if its seq is not above that.';
    throw new Violation('exactlyOnce', message, { hint: advice });
  }
  await writeAndRead(context, { op: 'set', key: write.key, value: 'second' });
  await fault?.(write);
  const value = await writeAndRead(context, write);
  if (value === 'second') return;
  const message = `${write.key} is ${excerpt(String(JSON.stringify(value)))} after the retry of ${JSON.stringify(write)}, although another client had set it to "second" since the first attempt`;
  throw new Violation('exactlyOnce', message, { hint });
}

/** Restarts all nodes, and retries a write before the new leader can have applied its log. */
async function retryAtNewLeader({ cluster, monitor }: CheckContext, write: Write): Promise<void> {
  cluster.delay(MESSAGE_DELAY_MS);
  await cluster.restart(...cluster.ids);
  const { id } = await monitor.waitForLeader(cluster.ids, FAST_POLL_INTERVAL_MS);
  cluster.recording.addStep(`retry the first write at ${id}, before it has committed an entry of its term`);
  await cluster.node(id).request(write, OPTIONAL_REPLY_TIMEOUT_MS);
  cluster.delay(0);
}

export const EXACTLY_ONCE: Check = {
  name: 'exactly-once',
  stage: 6,
  title: 'a write that is retried in its session is applied only once',
  hint: 'Answer {"op":"session"} with a new id once its entry is committed. A retry of the latest seq of a session gets "ok":true again, from any leader (§8).',
  isOptional: true,
  shape: { nodes: 3 },
  async run(context) {
    const { cluster, clients, stage } = context;
    const [session, other] = [await openSession(context), await openSession(context)];
    await retryAfter(
      context,
      { session, seq: 1 },
      'Keep the last seq of each session in the state machine, and skip a write whose seq is not above it (§8).',
    );
    await retryAfter(
      context,
      { session: other, seq: 1 },
      'Detect a duplicate when its entry is applied, on every node, and not when the leader receives it. A new leader may have the first attempt in its log without having applied it yet (§8).',
      write => retryAtNewLeader(context, write),
    );
    if (stage < FIRST_STAGE_WITH_SNAPSHOTS) return;
    await retryAfter(
      context,
      { session, seq: 2 },
      'The sessions are part of the state, so they belong in each snapshot (§7).',
      async () => {
        cluster.recording.addStep(`write ${WRITES_BEYOND_SNAPSHOT} values`);
        await clients.commitMany(cluster.ids, '/bulk', WRITES_BEYOND_SNAPSHOT);
        await cluster.restart(...cluster.ids);
      },
    );
  },
};
