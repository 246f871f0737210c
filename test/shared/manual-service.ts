import { LineServer } from '../../server/api/lines/server.ts';
import type { ServerOptions } from '../../server/net/frontend.ts';
import { withoutRaft } from '../../server/net/raft-service.ts';
import type { Responder, Service } from '../../server/ports/requests.ts';
import { clientOriginOf } from '../../server/ports/requests.ts';
import { systemPlatform } from '../../src/ports/platform.ts';
import { formatAddress } from '../../src/wire/address.ts';
import type { Request } from '../../src/wire/ops.ts';
import { isSimulated, simulation } from './simulated.ts';

/** A service that never answers by itself. Its requests wait in `pending`, and the test answers them. */
export class ManualService implements Service {
  readonly stage: number;
  readonly server: LineServer;
  readonly pending: { readonly request: Request; readonly responder: Responder }[] = [];

  constructor(options: Partial<ServerOptions> = {}, stage = 0) {
    this.stage = stage;
    this.server = new LineServer(withoutRaft(this), {
      platform: isSimulated() ? simulation().createHost('service') : systemPlatform,
      ...options,
    });
  }

  /** Resolves with the address on which it listens. */
  async listen(): Promise<string> {
    const host = '127.0.0.1';
    return formatAddress({ host, port: await this.server.listen({ host, port: 0 }) });
  }

  execute(request: Request, responder: Responder): void {
    // Health checks read the node's own status synchronously.
    if (clientOriginOf(responder)?.identity?.node === '')
      responder.reply({ ok: true, rev: 0, role: 'single' });
    else this.pending.push({ request, responder });
  }

  /** Replies to the request with this index, and uses the index as the revision. */
  reply(number: number): void {
    this.pending[number]?.responder.reply({ ok: true, rev: number });
  }
}
