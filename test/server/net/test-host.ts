import { Socket } from 'node:net';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { FlowControl } from '../../../server/memory/flow-control.ts';
import type { AccountName } from '../../../server/memory/ledger.ts';
import { ClientConnection } from '../../../server/net/client-connection.ts';
import { withoutRaft } from '../../../server/net/raft-service.ts';
import { NO_SECURITY } from '../../../server/net/security.ts';
import { SweepSchedule } from '../../../server/net/sweep-schedule.ts';
import { type Limits, ledgerWith } from '../../shared/ledger.ts';

/** What connections need of a front end, without its ports and sweeps. */
export class TestHost {
  readonly clock = currentPlatform().clock;
  readonly service = { ...withoutRaft({ stage: 8, execute: () => {} }) };
  readonly security = NO_SECURITY;
  readonly flowControl: FlowControl;
  readonly sweeps = new SweepSchedule(50, this.clock.now());
  readonly peerConnections = new Set<ClientConnection>();
  readonly log = (): void => {};

  constructor(limits: Limits = {}) {
    this.flowControl = new FlowControl(ledgerWith(limits), this.clock);
  }

  connect(socket = new Socket()): ClientConnection {
    return new ClientConnection(socket, this);
  }

  bytesOf(account: AccountName): number {
    return this.flowControl.accounts[account].bytes;
  }
}
