import { expect } from 'chai';
import type { Reply } from '../../../tools/shared/line-client.ts';
import { scripted } from '../../shared/scripted-server.ts';
import { isSane } from '../../../tools/chaos/checks.ts';
import { type Answer, Wire } from '../../../tools/chaos/wire.ts';

const codeOf = (answer: Answer) => (typeof answer === 'string' ? answer : answer.error?.code);

describe('invalid JSON from a node', () => {
  it('an invalid line fails all pending requests with an error that no fault explains', async () => {
    const server = await scripted((_request, socket, nth) => {
      if (nth === 2) socket.write('{"id":1,"ok":tru\n');
    });
    const wire = new Wire(server.address);
    const answers = await Promise.all([wire.ask({ op: 'ping' }), wire.ask({ op: 'ping' })]);
    expect(answers.map(codeOf)).to.deep.equal(['GARBLED', 'GARBLED']);
    expect(isSane('GARBLED')).to.equal(false);
    wire.close();
    await server.close();
  });

  it('an incomplete line from a node that has stopped leaves the outcome of requests unknown', async () => {
    const server = await scripted((_request, socket) => socket.end('{"id":1,"ok":tru'));
    const wire = new Wire(server.address);
    const answer = await wire.ask({ op: 'ping' });
    await server.close();
    expect(answer).to.equal('unknown');
  });

  it('an invalid line is reported to a watch', async () => {
    const pushes: Reply[] = [];
    const server = await scripted((request, socket) => {
      socket.write(`{"id":${request.id},"ok":true}\n`);
      setImmediate(() => socket.write('nonsense\n'));
    });
    const wire = new Wire(server.address, push => pushes.push(push));
    await wire.ask({ op: 'watch', prefix: '/' });
    while (pushes.length === 0) await new Promise(setImmediate);
    expect(pushes[0]?.error).to.include({ code: 'GARBLED', message: 'nonsense' });
    wire.close();
    await server.close();
  });
});
