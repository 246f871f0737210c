/**
 * A Raft server whose log stays short.
 *
 *     npm start 7
 *
 * This stage adds snapshots: a node starts from one, takes them as it goes, and sends one to a follower that is far behind.
 */
import { Keyspace } from '../../src/kv/keyspace.ts';
import { isRead, isWrite } from '../../src/kv/operations.ts';
import { DEFAULT_TIMING } from '../../src/raft/core.ts';
import type { Message } from '../../src/raft/messages.ts';
import { validate } from '../0-kv/request.ts';
import { execute } from '../0-kv/server.ts';
import { identityOf, listen, openPort } from '../2-naive-replication/clients.ts';
import { readFlags } from '../2-naive-replication/flags.ts';
import { Peers } from '../2-naive-replication/peers.ts';
import { statusOf } from '../4-log-replication/leadership.ts';
import { LogFile } from '../4-log-replication/log-file.ts';
import { explainLostData } from '../4-log-replication/lost-data.ts';
import { ReadyLoop } from '../4-log-replication/ready-loop.ts';
import { Writes } from '../4-log-replication/writes.ts';
import { Reads } from '../5-heartbeats/reads.ts';
import { leaderReporter } from '../6-election/leader-reports.ts';
import { Compaction, recoverWithSnapshot } from './compaction.ts';
import { Raft } from './raft.ts';

const flags = readFlags({ stage: 7 });
const port = await openPort(flags);
const keys = new Keyspace();
const logFile = new LogFile(flags.data);
const peers = new Peers<Message>(flags);
const raft = new Raft(recoverWithSnapshot(flags, logFile, keys), DEFAULT_TIMING, Math.random);
const compaction = new Compaction(raft, logFile, keys);
const reportLeader = leaderReporter(raft.state);
explainLostData(logFile);

// What comes out of the core.
const loop = new ReadyLoop(raft, {
  send: (to, message) => peers.send(to, compaction.withSnapshot(message)),
  persist: record => logFile.append(record),
  apply: entry => writes.apply(entry),
  afterCycle: ready => {
    reads.onGranted(ready.reads);
    compaction.afterCycle(ready);
    reportLeader();
  },
});
const writes: Writes = new Writes(raft, loop, keys);
const reads = new Reads(raft, loop);

// What goes into it.
peers.on('message', (from, message) => {
  raft.step(from, message);
  loop.schedule();
});
peers.on('up', peer => {
  raft.onLinkUp(peer);
  loop.schedule();
});
setInterval(() => {
  raft.tick();
  loop.schedule();
}, DEFAULT_TIMING.tick);

listen(port, peers, async message => {
  const request = validate(message, flags.stage);
  if (isWrite(request)) return writes.submit(request);
  if (isRead(request)) {
    if (request.read !== 'stale') await reads.catchUp();
    return execute(keys, request);
  }
  return execute(keys, request, { status: { ...identityOf(flags), ...statusOf(raft.state) } });
});
