import { expect } from 'chai';
import { NoReplyError } from '../../../lab/cluster/commands.ts';
import { requestOnce } from '../../../lab/cluster/node-process.ts';
import { startScriptedServer } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';

describe(
  'a single request to a node',
  simulated(() => {
    const failureAt = (address: string) =>
      requestOnce(address, '{"op":"ping"}', 5_000).catch((error: unknown) => error);

    it('an incomplete reply from a node that has stopped counts as no reply', async () => {
      const server = await startScriptedServer((_request, socket) => socket.end('{"ok":tru'));
      const failure = await failureAt(server.address);
      await server.close();
      expect(failure).to.be.instanceOf(NoReplyError);
      expect(failure).to.include({ message: 'connection closed without a reply', isRefused: false });
    });

    it('only a refused connection shows that the request did not arrive', async () => {
      const server = await startScriptedServer(() => {});
      expect(await failureAt(server.address)).to.include({
        message: 'no reply within 5000 ms',
        isRefused: false,
      });
      await server.close();
      expect(await failureAt(server.address)).to.include({ message: 'connection refused', isRefused: true });
    });
  }),
);
