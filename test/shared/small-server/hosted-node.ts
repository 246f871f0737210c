import { Keyspace } from '../../../src/kv/keyspace.ts';
import type { LogCore } from '../../../src/raft/core.ts';
import { type Outcome, outcomeOfError } from '../../../src/wire/reply.ts';
import { type Host, ReadyLoop } from '../../../stages/4-log-replication/ready-loop.ts';
import { Writes } from '../../../stages/4-log-replication/writes.ts';
import { ScriptedNode } from '../scripted-node.ts';

/** A request that a test has made. `reply` is `ok` or an error code, once there is one. */
interface PendingRequest {
  reply?: string;
  definite?: boolean;
}

/** A core in the small servers' Ready loop, without sockets or a clock. The test decides what shares a cycle. */
export class HostedNode<Core extends LogCore> extends ScriptedNode<Core> {
  readonly keys: Keyspace;
  readonly loop: ReadyLoop;
  readonly writes: Writes;

  constructor(raft: Core, host: Partial<Host> = {}, keys: Keyspace = new Keyspace()) {
    super(raft);
    this.keys = keys;
    this.loop = new ReadyLoop(raft, {
      send: () => {},
      persist: () => {},
      apply: entry => this.writes.apply(entry),
      ...host,
    });
    this.writes = new Writes(raft, this.loop, keys);
  }

  /** Runs a cycle, and the one that its fsync causes. */
  async settle(): Promise<void> {
    for (let count = 0; count < 2; count += 1) await this.loop.runUntil(() => true);
    await new Promise(setImmediate);
  }

  /** Lets a request get as far as it can without other nodes. */
  async start(request: Promise<Outcome>): Promise<PendingRequest> {
    const pending: PendingRequest = {};
    void request.catch(outcomeOfError).then(outcome => {
      pending.reply = outcome.ok ? 'ok' : outcome.error.code;
      if (!outcome.ok) pending.definite = outcome.error.definite;
    });
    await this.settle();
    return pending;
  }

  /** These peers acknowledge the whole log. */
  async replicateTo(...peers: string[]): Promise<void> {
    this.acknowledge(...peers);
    await this.settle();
  }
}
