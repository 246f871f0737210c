import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { expect } from 'chai';
import { connect } from '../../../client/client.ts';
import { long } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';

// On real time, since TLS needs real sockets. The request timeout is far longer than that of the test.
long.it(
  '`wait` ends the wait for a lock although the only node never finishes its TLS handshake',
  async () => {
    const sockets: Socket[] = [];
    const frozen = createServer(socket => sockets.push(socket.on('error', () => {})));
    await once(frozen.listen(0, '127.0.0.1'), 'listening');
    const client = connect(`raftlines://127.0.0.1:${(frozen.address() as AddressInfo).port}`, {
      timeout: 3_600_000,
    });
    try {
      const errors = await Promise.all([0.5, 2].map(wait => failureOf<Error>(client.lock('job', { wait }))));
      expect(errors.map(({ message }) => message)).to.deep.equal([
        'no node granted the lock "job" within 0.5 s',
        'no node granted the lock "job" within 2 s',
      ]);
    } finally {
      await client.close();
      for (const socket of sockets) socket.destroy();
      await once(frozen.close(), 'close');
    }
  },
);
