import { expect } from 'chai';
import { isExpectedCode } from '../../../tools/chaos/checks.ts';
import { NodeConnection, type RequestOutcome } from '../../../tools/chaos/node-connection.ts';
import type { Reply } from '../../../tools/shared/line-client.ts';
import { startScriptedServer } from '../../shared/scripted-server.ts';
import { advance, simulated } from '../../shared/simulated.ts';

const codeOf = (outcome: RequestOutcome) => (typeof outcome === 'string' ? outcome : outcome.error?.code);

describe(
  'invalid JSON from a node',
  simulated(() => {
    it('an invalid line fails all pending requests with an error that is not attributed to an injected fault', async () => {
      const server = await startScriptedServer((_request, socket, requestNumber) => {
        if (requestNumber === 2) socket.write('{"id":1,"ok":tru\n');
      });
      const connection = new NodeConnection(server.address);
      const replies = await Promise.all([
        connection.request({ op: 'ping' }),
        connection.request({ op: 'ping' }),
      ]);
      expect(replies.map(codeOf)).to.deep.equal(['GARBLED', 'GARBLED']);
      expect(isExpectedCode('GARBLED')).to.equal(false);
      connection.close();
      await server.close();
    });

    it('an incomplete line from a node that has stopped leaves the outcome of requests unknown', async () => {
      const server = await startScriptedServer((_request, socket) => socket.end('{"id":1,"ok":tru'));
      const connection = new NodeConnection(server.address);
      const reply = await connection.request({ op: 'ping' });
      await server.close();
      expect(reply).to.equal('unknown');
    });

    it('an invalid line is reported to a watch', async () => {
      const pushes: Reply[] = [];
      const server = await startScriptedServer((request, socket) => {
        socket.write(`{"id":${request.id},"ok":true}\n`);
        void advance(1).then(() => socket.write('nonsense\n'));
      });
      const connection = new NodeConnection(server.address, push => pushes.push(push));
      await connection.request({ op: 'watch', prefix: '/' });
      await advance(100);
      expect(pushes[0]?.error).to.include({ code: 'GARBLED', message: 'nonsense' });
      connection.close();
      await server.close();
    });

    it('a request to a node that is down is unsent, and one that gets no reply has an unknown outcome', async () => {
      const server = await startScriptedServer(() => {});
      const connection = new NodeConnection(server.address);
      expect(await connection.request({ op: 'ping' })).to.equal('unknown');
      await server.close();
      expect(await connection.request({ op: 'ping' })).to.equal('unsent');
    });
  }),
);
