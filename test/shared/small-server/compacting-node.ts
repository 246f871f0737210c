import { rmSync } from 'node:fs';
import { Keyspace } from '../../../src/kv/keyspace.ts';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import type { Entry } from '../../../src/raft/log.ts';
import type { InstallSnapshot } from '../../../src/raft/messages.ts';
import { LogFile } from '../../../stages/4-log-replication/log-file.ts';
import { Compaction, recoverWithSnapshot } from '../../../stages/7-compaction/compaction.ts';
import { Raft as Stage7 } from '../../../stages/7-compaction/raft.ts';
import { Raft as Stage8 } from '../../../stages/8-membership/raft.ts';
import { makeScratchDirectory } from '../scratch.ts';
import { HostedNode } from './hosted-node.ts';

const memberOf = (number: number) => ({ id: `n${number}`, address: `127.0.0.1:${number}` });

/** Entries from index 1 on, each of which sets /a to its index. */
export function writesUpTo(last: number, term = 1): Entry[] {
  return Array.from({ length: last }, (_, offset) => {
    const index = offset + 1;
    return { index, term, command: { op: 'set', key: '/a', value: String(index) }, size: 64 };
  });
}

/** n1 of three small servers, with a real log file and snapshots. */
export class CompactingNode extends HostedNode<Stage7 | Stage8> {
  /** Returns the node that starts from this one's file. */
  readonly restart: () => CompactingNode;
  readonly path: string;
  readonly #compaction: Compaction;

  private constructor(stage: 7 | 8, data: string) {
    const nodes = [memberOf(1), memberOf(2), memberOf(3)] as const;
    const flags = {
      stage,
      id: 'n1',
      nodes,
      voters: nodes.map(({ id }) => id),
      data,
      listen: { host: '127.0.0.1', port: 1 },
    };
    const keys = new Keyspace();
    const logFile = new LogFile(data);
    const Raft = stage === 7 ? Stage7 : Stage8;
    const raft = new Raft(recoverWithSnapshot(flags, logFile, keys), DEFAULT_TIMING, () => 0);
    const compaction = new Compaction(raft, logFile, keys);
    super(
      raft,
      { persist: record => logFile.append(record), afterCycle: ready => compaction.afterCycle(ready) },
      keys,
    );
    this.path = logFile.path;
    this.#compaction = compaction;
    this.restart = () => new CompactingNode(stage, data);
  }

  /** Returns a function that starts an empty node, whose file is removed after the test. */
  static forEachTest(stage: 7 | 8): () => CompactingNode {
    const directories: string[] = [];
    afterEach(() => {
      for (const data of directories.splice(0)) rmSync(data, { recursive: true });
    });
    return () => {
      const data = makeScratchDirectory();
      directories.push(data);
      return new CompactingNode(stage, data);
    };
  }

  /** n2, as the leader of `term`, sends its whole log. */
  async follow(entries: readonly Entry[], { commit = entries.length, term = 1 } = {}): Promise<this> {
    this.receive('n2', { type: 'append', term, prevIndex: 0, prevTerm: 0, entries, commit });
    await this.settle();
    return this;
  }

  /** What this node would send if its core asked for an InstallSnapshot. */
  get installSnapshot(): InstallSnapshot {
    const { term, snapshot } = this.state;
    const position = { lastIndex: snapshot.index, lastTerm: snapshot.term };
    const empty = { offset: 0, chunk: [], bytes: 0, hash: '' };
    return this.#compaction.withSnapshot({ type: 'install', term, ...position, ...empty }) as InstallSnapshot;
  }
}
