import { DataDirectory, type DirectoryIdentity } from '../../../server/disk/data-directory.ts';
import { REAL_FILE_SYSTEM } from '../../../server/disk/file-system.ts';
import { MAX_FEATURE_LEVEL } from '../../../server/state/command-levels.ts';
import { LineClient, type Reply } from '../../../tools/shared/line-client.ts';
import {
  type ReceivedRequest,
  type ScriptedServer,
  startScriptedServer,
} from '../../shared/scripted-server.ts';
import type { TestNode } from '../../shared/test-node.ts';

/** A peer that takes no part in Raft. It looks like an empty node, and sends the handshakes that a test gives it. */
export class ScriptedPeer {
  /** How its replies differ from those of an empty node, by operation. With null, there is no reply. */
  replies: Record<string, object | null> = {};
  #server: ScriptedServer | undefined;
  readonly #connections: LineClient[] = [];
  readonly id: string;

  /** A peer that listens during each test of the current suite. */
  constructor(id: string) {
    this.id = id;
    beforeEach(async () => {
      this.replies = { peer: null };
      this.#server = await startScriptedServer(({ op }, socket) => {
        const empty = {
          ok: true,
          rev: 0,
          node: id,
          role: 'uninitialised',
          cluster: null,
          instance: `disk-${id}`,
        };
        if (this.replies[op] !== null) socket.write(`${JSON.stringify({ ...empty, ...this.replies[op] })}\n`);
      });
    });
    afterEach(async () => {
      await this.disconnect();
      await this.#server?.close();
    });
  }

  get address(): string {
    return this.#server?.address ?? '';
  }

  /** The latest handshake that a node has sent to this peer. */
  get lastHandshake(): ReceivedRequest | undefined {
    return this.#server?.received.findLast(({ op }) => op === 'peer');
  }

  /** Closes the connections that `dial` has opened. */
  async disconnect(): Promise<void> {
    await Promise.all(this.#connections.splice(0).map(connection => connection.close()));
  }

  /** Sends a handshake as a member of the cluster `c`, and leaves the connection open. */
  async dial(node: TestNode, fields: object = {}): Promise<Reply> {
    const connection = await LineClient.connect(node.address);
    this.#connections.push(connection);
    const caller = {
      from: this.id,
      address: this.address,
      instance: `disk-${this.id}`,
      level: MAX_FEATURE_LEVEL,
      incarnation: 'first',
    };
    return connection.request({
      op: 'peer',
      protocol: 1,
      cluster: 'c',
      to: node.id,
      member: 1,
      ...caller,
      ...fields,
    });
  }
}

/** The content of a node's `node.json`. */
export function identityOf({ directory }: TestNode): DirectoryIdentity | undefined {
  return new DataDirectory(REAL_FILE_SYSTEM, directory).readIdentity();
}
