import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect } from 'chai';
import { dialGrpc } from '../../../server/api/grpc/outgoing-call.ts';
import { Account } from '../../../server/memory/ledger.ts';
import { NO_SECURITY } from '../../../server/net/security.ts';
import { dialLines } from '../../../server/peers/outgoing-lines.ts';
import { systemPlatform } from '../../../src/ports/platform.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { eventually } from '../../shared/cluster.ts';

/** Whether the first attempt of a link, which must fail, is reported as refused by the peer. */
async function isReportedAsRefused(
  dial: typeof dialLines,
  address: string,
  proxy?: string,
): Promise<boolean> {
  const seen = { isDown: false, isRefused: false };
  const link = dial({
    platform: systemPlatform,
    security: NO_SECURITY,
    proxy: proxy && `http://n1@${proxy}`,
  })(
    { id: 'n2', address },
    { op: 'peer', protocol: 1, cluster: 'c', from: 'n1', to: 'n2' },
    {
      onUp: () => {},
      onDown: () => Object.assign(seen, { isDown: true }),
      onRefused: () => Object.assign(seen, { isRefused: true }),
      onReply: () => {},
    },
    new Account(1_048_576),
  );
  try {
    // A failed attempt is reported only if it loses a message.
    link.send({ header: { type: 'heartbeat', term: 1, commit: 0, round: 1 }, lines: [] });
    await eventually('the attempt fails', () => seen.isDown);
    return seen.isRefused;
  } finally {
    link.close();
  }
}

describe('the evidence that a peer has crashed', () => {
  for (const [transport, dial] of Object.entries({ lines: dialLines, grpc: dialGrpc })) {
    it(`a ${transport} link reports that nothing listens at the address of its peer`, async () => {
      expect(await isReportedAsRefused(dial, await freeAddress())).to.equal(true);
    });

    it(`a ${transport} link does not blame its peer for a proxy that is down`, async () => {
      expect(await isReportedAsRefused(dial, await freeAddress(), await freeAddress())).to.equal(false);
    });
  }

  it('of the errors of a proxy, only 502 says that the peer is down', async () => {
    for (const status of [502, 503, 407]) {
      const proxy = createServer().on('connect', (_, socket) =>
        socket.on('error', () => {}).end(`HTTP/1.1 ${status} Failed\r\n\r\n`, () => socket.destroy()),
      );
      await once(proxy.listen(0, '127.0.0.1'), 'listening');
      const address = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
      try {
        expect(await isReportedAsRefused(dialLines, await freeAddress(), address)).to.equal(status === 502);
      } finally {
        await once(proxy.close(), 'close');
      }
    }
  });
});
