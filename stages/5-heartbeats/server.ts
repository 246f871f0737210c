/**
 * A key-value server whose reads are never stale, and whose leader knows when it has lost its majority.
 *
 *     npm start 5
 *
 * This stage adds the clock and linearizable reads. The first node in --nodes is still the leader.
 */
import { Keyspace } from '../../src/kv/keyspace.ts';
import { isRead, isWrite } from '../../src/kv/operations.ts';
import { DEFAULT_TIMING } from '../../src/raft/core.ts';
import type { Message } from '../../src/raft/messages.ts';
import { rejectRequest } from '../../src/wire/errors.ts';
import { validate } from '../0-kv/request.ts';
import { execute } from '../0-kv/server.ts';
import { identityOf, listen, openPort } from '../2-naive-replication/clients.ts';
import { readFlags } from '../2-naive-replication/flags.ts';
import { Peers } from '../2-naive-replication/peers.ts';
import { statusOf } from '../4-log-replication/leadership.ts';
import { LogFile, replay } from '../4-log-replication/log-file.ts';
import { LogId } from '../4-log-replication/log-id.ts';
import { explainLostData } from '../4-log-replication/lost-data.ts';
import { ReadyLoop } from '../4-log-replication/ready-loop.ts';
import { Writes } from '../4-log-replication/writes.ts';
import { Raft } from './raft.ts';
import { Reads } from './reads.ts';

const flags = readFlags({ stage: 5 });
const port = await openPort(flags);
const keys = new Keyspace();
const logFile = new LogFile(flags.data);
const peers = new Peers<Message>(flags);
const records = logFile.recover();
const raft = new Raft(replay(flags, records), DEFAULT_TIMING, flags.nodes[0].id);
const logId = new LogId(raft.state, logFile, records);
explainLostData(logFile);

// What comes out of the core.
const loop = new ReadyLoop(raft, {
  send: (to, message) => peers.send(to, logId.addTo(message)),
  persist: record => logFile.append(record),
  apply: entry => writes.apply(entry),
  afterCycle: ready => {
    reads.onGranted(ready.reads);
  },
});
const writes: Writes = new Writes(raft, loop, keys);
const reads = new Reads(raft, loop);

// What goes into it.
peers.on('message', (from, message) => {
  if (logId.admit(from, message)) raft.step(from, message);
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

/** Such a follower stops sending its clients to the leader. In stage 6 it starts an election instead. */
const isLeaderSilent = () => (raft.heartbeats.ticksSinceLeader ?? 0) >= DEFAULT_TIMING.electionTicks;

listen(port, peers, async message => {
  const request = validate(message, flags.stage);
  if (isWrite(request)) {
    if (isLeaderSilent()) rejectRequest('NO_LEADER', 'the leader is silent; try again when it is back');
    return writes.submit(request);
  }
  if (isRead(request)) {
    if (request.read !== 'stale') await reads.catchUp();
    return execute(keys, request);
  }
  const status = { ...identityOf(flags), ...statusOf(raft.state) };
  return execute(keys, request, { status: isLeaderSilent() ? { ...status, leader: null } : status });
});
