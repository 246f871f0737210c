import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { expect } from 'chai';
import { NoReplyError } from '../../../lab/cluster/commands.ts';
import { requestOnce } from '../../../lab/cluster/node-process.ts';

describe('a single request to a node', () => {
  it('an incomplete reply from a node that has stopped counts as no reply', async () => {
    const server = createServer(socket => socket.end('{"ok":tru')).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const { port } = server.address() as AddressInfo;
    const outcome = await requestOnce(`127.0.0.1:${port}`, '{"op":"ping"}', 5_000).catch(
      (error: unknown) => error,
    );
    server.close();
    expect(outcome).to.be.instanceOf(NoReplyError);
    expect(outcome).to.include({
      message: 'connection closed without a reply',
      isRefused: false,
    });
  });
});
