import { isOfKind, type Request } from '../../src/wire/ops.ts';
import { LineServer } from '../api/lines/server.ts';
import { handleNodeRequest, type NodeStatus, STATUS_WITHOUT_LOG } from '../api/lines/status.ts';
import { withoutRaft } from '../net/raft-service.ts';
import type { NodeOptions, RunningNode } from '../node/options.ts';
import { listen } from '../node/transports.ts';
import type { Responder, Service } from '../ports/requests.ts';
import { apply } from '../state/commands.ts';
import { NO_HISTORY } from '../state/history.ts';
import { isQuery, readStore } from '../state/queries.ts';
import { Store } from '../state/store.ts';

/** One server with one store. The data is lost when the server stops. */
class SingleNode implements Service {
  readonly stage: number;
  readonly #id: string;
  readonly #store = new Store(undefined, NO_HISTORY);
  readonly #server: LineServer;
  #address = '';

  constructor(options: NodeOptions, stage: number) {
    this.stage = stage;
    this.#id = options.id;
    this.#server = new LineServer(withoutRaft(this), options);
  }

  async start(options: NodeOptions): Promise<RunningNode> {
    const addresses = await listen(this.#server, options);
    this.#address = addresses.address;
    return { ...addresses, close: () => this.#server.close() };
  }

  execute(request: Request, responder: Responder): void {
    if (isQuery(request)) responder.reply(readStore(this.#store, request));
    else if (isOfKind(request, 'change')) responder.reply(apply(this.#store, request));
    else responder.reply(handleNodeRequest(request, this.#status(), this.#server));
  }

  #status(): NodeStatus {
    const self = { id: this.#id, address: this.#address };
    return {
      rev: this.#store.rev,
      node: this.#id,
      address: this.#address,
      cluster: null,
      stage: this.stage,
      role: 'single',
      leader: self,
      ...STATUS_WITHOUT_LOG,
      keys: this.#store.size,
      bytes: this.#store.bytes,
      members: [{ ...self, role: 'voter' }],
    };
  }
}

/** Starts a node of stage 0 or 1. Stage 1 adds only the client, and runs the same server. */
export function startSingleNode(options: NodeOptions, stage: number): Promise<RunningNode> {
  return new SingleNode(options, stage).start(options);
}
