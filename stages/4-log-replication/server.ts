/**
 * A key-value server with a replicated log. A write is acknowledged once a majority has it on disk.
 *
 *     npm run cluster 4
 *
 * This stage adds the log file and the Ready loop. The first node in --nodes is always the leader.
 */
import { Keyspace } from '../../src/kv/keyspace.ts';
import type { Message } from '../../src/raft/messages.ts';
import { validate } from '../0-kv/request.ts';
import { execute } from '../0-kv/server.ts';
import { identityOf, listen, readLocally } from '../2-naive-replication/clients.ts';
import { readFlags } from '../2-naive-replication/flags.ts';
import { Peers } from '../2-naive-replication/peers.ts';
import { statusOf } from './leadership.ts';
import { LogFile, replay } from './log-file.ts';
import { Raft } from './raft.ts';
import { ReadyLoop } from './ready-loop.ts';
import { Writes } from './writes.ts';

const flags = readFlags({ needsData: true });
const keys = new Keyspace();
const logFile = new LogFile(flags.data);
const peers = new Peers<Message>(flags);
const raft = new Raft(replay(flags, logFile.recover()), flags.nodes[0].id);

// What comes out of the core.
const loop = new ReadyLoop(raft, {
  send: (to, message) => peers.send(to, message),
  persist: record => logFile.append(record),
  apply: entry => writes.apply(entry),
});
const writes: Writes = new Writes(raft, loop, keys);

// What goes into it.
peers.on('message', (from, message) => {
  raft.step(from, message);
  loop.schedule();
});
peers.on('up', peer => {
  raft.onLinkUp(peer);
  loop.schedule();
});

listen(flags, peers, async message => {
  const request = validate(message);
  switch (request.op) {
    case 'set':
    case 'remove':
      return writes.submit(request);
    case 'get':
    case 'list':
      return readLocally(keys, request);
    case 'ping':
      return execute(keys, request);
    default:
      return { ...execute(keys, request), ...identityOf(flags, 4), ...statusOf(raft.state) };
  }
});
