import { constants } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { ChildCommand } from '../../cli/program/child-command.ts';
import { type NodeAddress, parseAddress } from '../../src/wire/address.ts';
import { poll } from '../cluster/poll.ts';
import { arePortsFree } from '../cluster/ports.ts';
import { Connection, type Reply } from './connection.ts';
import { Deadline } from './deadline.ts';
import type { Recording } from './recording.ts';
import { Violation } from './violation.ts';

const PING_INTERVAL_MS = 20;
/** The threads of a killed process may hold its port a little longer. */
const PORT_RELEASE_TIMEOUT_MS = 5_000;
/** How long the last output of a process may take to arrive after its exit. */
const OUTPUT_DELAY_MS = 100;

const STARTUP_HINT =
  'The program must accept the flags of the contract, listen on --listen, stay in the foreground, and answer {"op":"ping"} with {"ok":true} and a newline. If it needs a long build, build it first.';

export interface ProgramNodeOptions extends NodeAddress {
  /** The whole command line, with the flags. */
  readonly argv: readonly string[];
  readonly data: string;
  readonly startTimeoutMs: number;
  readonly recording: Recording;
  /** Aborts all waits when the check is over. */
  readonly signal: AbortSignal;
  /** Called if the process exits by itself. */
  readonly onViolation: (violation: Violation) => void;
}

/**
 * One node of the judged program: its process tree, and the judge's connections to it. It is not a `NodeProcess`,
 * because any command may stand here: one that forks, announces nothing, and does not watch its parent.
 */
export class ProgramNode {
  readonly id: string;
  readonly address: string;
  readonly data: string;
  readonly #options: ProgramNodeOptions;
  readonly #connections = new Set<Connection>();
  #idleConnections: Connection[] = [];
  #child: ChildCommand | undefined;
  #killed: Promise<void> = Promise.resolve();
  #isUp = false;
  #incarnation = 0;

  constructor(options: ProgramNodeOptions) {
    this.id = options.id;
    this.address = options.address;
    this.data = options.data;
    this.#options = options;
  }

  /** Whether the process has answered `ping`, and has not been killed since. */
  get isUp(): boolean {
    return this.#isUp;
  }

  /** How many times the node was started. */
  get incarnation(): number {
    return this.#incarnation;
  }

  /** Starts the process, and resolves when it answers `ping`. */
  async start(): Promise<void> {
    const { argv, recording, signal } = this.#options;
    await this.#killed;
    const isPortFree = () => arePortsFree([parseAddress(this.address).port]);
    if (this.#incarnation > 0 && !(await poll(isPortFree, PORT_RELEASE_TIMEOUT_MS))) {
      const hint = 'Do not detach processes from their process group, as setsid and docker run do.';
      throw new Violation('startup', `${this.address} is still in use after ${this.id} was killed`, { hint });
    }
    signal.throwIfAborted();
    this.#incarnation += 1;
    recording.setState(this.id, 'starting');
    const child = new ChildCommand(argv, {
      commandName: 'judge',
      // Python buffers its output in a pipe, and kill -9 would discard it.
      env: { PYTHONUNBUFFERED: '1' },
      input: '',
      stopTimeout: 0,
      forwardsSignals: false,
      onOutput: text => recording.addOutput(this.id, text),
    });
    this.#child = child;
    void child.status.then(status => this.#onExit(child, status));
    await this.#waitForPing();
    this.#isUp = true;
    recording.setState(this.id, 'up');
  }

  async #waitForPing(): Promise<void> {
    const { startTimeoutMs, signal } = this.#options;
    for (
      const deadline = new Deadline(startTimeoutMs);
      ;
      await sleep(PING_INTERVAL_MS, undefined, { signal })
    ) {
      const isLast = deadline.remainingMs === 0;
      const { ok, problem, isIncomplete, isRefused } = await this.request({ op: 'ping' }, startTimeoutMs / 4);
      if (ok) return;
      // The program has started, so a retry would get the same reply.
      if (isIncomplete)
        throw new Violation('protocol', `${this.id} did not answer ping: ${problem}`, {
          hint: 'End every reply with a newline, and flush it.',
        });
      if (!isLast) continue;
      const failure = isRefused ? `listen on ${this.address}` : 'answer ping';
      const message = `${this.id} did not ${failure} within ${Math.round(startTimeoutMs / 1_000)} s: ${problem}`;
      throw new Violation('startup', message, { hint: STARTUP_HINT });
    }
  }

  async #onExit(child: ChildCommand, status: number): Promise<void> {
    if (this.#child !== child) return;
    const [signal] = Object.entries(constants.signals).find(([, number]) => number === status - 128) ?? [];
    const exit = `${this.id} exited with status ${status}${signal === undefined ? '' : ` (${signal})`}`;
    const restartHint =
      'Its output should say why. After kill -9, the last record of a file may be incomplete. Check that everything it reads at startup was stored, including a snapshot from the leader.';
    const violation = this.#isUp
      ? new Violation('crash', `${exit}, although the judge had not killed it`, {
          hint: 'Its output should say why. Clients and other nodes may disconnect at any moment.',
        })
      : new Violation('startup', `${exit} before it answered ping`, {
          hint: this.#incarnation > 1 ? restartHint : STARTUP_HINT,
        });
    this.#options.recording.setState(this.id, 'down');
    await sleep(OUTPUT_DELAY_MS);
    this.#options.onViolation(violation);
  }

  /** Kills the process with all its descendants, and resolves when they have exited. */
  kill(): Promise<void> {
    if (this.#child !== undefined) this.#killed = this.#child.kill();
    this.#child = undefined;
    this.#isUp = false;
    this.disconnect();
    return this.#killed;
  }

  /** Closes the judge's connections, which ends the pending requests. */
  disconnect(): void {
    for (const connection of this.#connections) connection.close();
    this.#connections.clear();
    this.#idleConnections = [];
  }

  connect(): Connection {
    this.#options.signal.throwIfAborted();
    for (const old of this.#connections) if (!old.isOpen) this.#connections.delete(old);
    const connection = new Connection(this.id, this.address);
    this.#connections.add(connection);
    return connection;
  }

  /** Sends a request over a connection that no other request is using. */
  async request(request: object, timeoutMs: number): Promise<Reply> {
    this.#idleConnections = this.#idleConnections.filter(({ isOpen }) => isOpen);
    const connection = this.#idleConnections.pop() ?? this.connect();
    const reply = await connection.request(JSON.stringify(request), timeoutMs);
    this.#options.signal.throwIfAborted();
    this.#idleConnections.push(connection);
    return reply;
  }
}
