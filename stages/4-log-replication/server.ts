/**
 * A key-value server with a replicated log. A write is acknowledged once a majority has it on disk.
 *
 *     npm start 4
 *
 * This stage adds the log file and the Ready loop. The first node in --nodes is always the leader.
 */
import { Keyspace } from '../../src/kv/keyspace.ts';
import { isRead, isWrite } from '../../src/kv/operations.ts';
import type { Message } from '../../src/raft/messages.ts';
import { validate } from '../0-kv/request.ts';
import { execute } from '../0-kv/server.ts';
import { identityOf, listen, openPort, readLocally } from '../2-naive-replication/clients.ts';
import { readFlags } from '../2-naive-replication/flags.ts';
import { Peers } from '../2-naive-replication/peers.ts';
import { statusOf } from './leadership.ts';
import { LogFile, replay } from './log-file.ts';
import { LogId } from './log-id.ts';
import { explainLostData } from './lost-data.ts';
import { Raft } from './raft.ts';
import { ReadyLoop } from './ready-loop.ts';
import { Writes } from './writes.ts';

const flags = readFlags({ stage: 4 });
const port = await openPort(flags);
const keys = new Keyspace();
const logFile = new LogFile(flags.data);
const peers = new Peers<Message>(flags);
const records = logFile.recover();
const raft = new Raft(replay(flags, records), flags.nodes[0].id);
const logId = new LogId(raft.state, logFile, records);
explainLostData(logFile);

// What comes out of the core.
const loop = new ReadyLoop(raft, {
  send: (to, message) => peers.send(to, logId.addTo(message)),
  persist: record => logFile.append(record),
  apply: entry => writes.apply(entry),
});
const writes: Writes = new Writes(raft, loop, keys);

// What goes into it.
peers.on('message', (from, message) => {
  if (logId.admit(from, message)) raft.step(from, message);
  loop.schedule();
});
peers.on('up', peer => {
  raft.onLinkUp(peer);
  loop.schedule();
});

listen(port, peers, async message => {
  const request = validate(message, flags.stage);
  if (isWrite(request)) return writes.submit(request);
  if (isRead(request)) return readLocally(keys, request);
  return execute(keys, request, { status: { ...identityOf(flags), ...statusOf(raft.state) } });
});
