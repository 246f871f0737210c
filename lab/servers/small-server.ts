import type { ListeningReport, ReportRequest } from '../../server/ports/parent-messages.ts';
import type { NodeAddress } from '../../src/wire/address.ts';
import { NodeProcess, type ProcessOptions } from '../cluster/node-process.ts';
import { Observer } from './observer.ts';
import type { RouteTable } from './preload.ts';
import { serverOf } from './programs.ts';

const PRELOAD = new URL('preload.ts', import.meta.url).href;

export interface SmallServerOptions extends ProcessOptions {
  readonly stage: number;
  /** The node's own directory, at the stages that have a log. */
  readonly data: string | undefined;
  readonly onUpOrDown: () => void;
}

/** A stage's server.ts in its own process. `flags` is its whole command line. */
export class SmallServer extends NodeProcess {
  readonly observer: Observer;
  readonly #options: SmallServerOptions;

  constructor(member: NodeAddress, options: SmallServerOptions) {
    const { stage, data, onReport, nodeFlags = [] } = options;
    super(member, { ...options, program: serverOf(stage), nodeFlags: [...nodeFlags, '--import', PRELOAD] });
    this.#options = options;
    this.observer = new Observer(this, stage, data, report => onReport?.(this, report));
  }

  get isListening(): boolean {
    return this.state === 'running' || this.state === 'paused';
  }

  setRoutes(routes: RouteTable['routes']): void {
    this.send({ raftline: 'routes', routes } satisfies RouteTable);
  }

  /** The process takes only the pace from these settings. */
  override configureReporting(settings: ReportRequest): void {
    super.configureReporting(settings);
    if (this.isListening) this.observer.configure(settings);
  }

  protected override argumentsOfProgram(): readonly string[] {
    return this.#options.flags;
  }

  protected override parseBanner(line: string): ListeningReport | undefined {
    if (!line.startsWith('listening on ')) return undefined;
    return { raftline: 'listening', httpAddress: undefined, etcdAddress: undefined };
  }

  protected override onUpOrDown(): void {
    if (!this.isListening) this.observer.onDown();
    this.#options.onUpOrDown();
  }
}
