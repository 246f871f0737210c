import type { Socket } from 'node:net';
import { expect } from 'chai';
import { connect } from '../../../client/client.ts';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { OK, type ReceivedRequest, reply, startScriptedServer } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';

const REPLIES: Readonly<Record<string, object>> = {
  status: { ok: true, rev: 0, cluster: 'c', origin: 'first', stage: 8, leader: { id: 'n1' }, members: [] },
  session: { ok: true, rev: 0, session: 1, ttl: 60 },
};

describe(
  'the first write of a client',
  simulated(() => {
    /** `delayOf` gets the number of the connection. It returns undefined for a request that gets no reply. */
    async function writeWith(delayOf: (op: string, connection: number) => number | undefined) {
      const sockets = new Set<Socket>();
      const answer = ({ id, op }: ReceivedRequest, socket: Socket) => {
        const delayMs = delayOf(op, sockets.add(socket).size);
        if (delayMs !== undefined)
          currentPlatform().clock.after(delayMs, () => reply(socket, id, REPLIES[op] ?? OK));
      };
      const server = await startScriptedServer(answer, { greets: false, hasSessions: true });
      const client = connect(server.address);
      try {
        return await client.set('/k', 'v');
      } finally {
        await client.close();
        await server.close();
      }
    }

    for (const delayMs of [1_300, 2_400]) {
      it(`succeeds if every reply takes ${delayMs} ms`, async () => {
        expect(await writeWith(() => delayMs)).to.include({ rev: 1 });
      });
    }

    it('succeeds if the first connection opens the session late, and never sends its status', async () => {
      const firstDelayOf = (op: string) => (op === 'status' ? undefined : 1_300);
      const result = await writeWith((op, connection) => (connection === 1 ? firstDelayOf(op) : 0));
      expect(result).to.include({ rev: 1 });
    });
  }),
);
