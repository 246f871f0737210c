/**
 * The lab's request for periodic reports, sent over the IPC channel to a child process. `every` is the interval in
 * milliseconds; 0 stops the reports.
 */
export interface ReportRequest {
  readonly raftline: 'look';
  readonly every: number;
  /** Whether to report each message, and not only their number. */
  readonly isDetailed: boolean;
  /** The speed of the node's timers: 1 is real time. */
  readonly pace: number;
}

/** What a node sends to its parent over the IPC channel, if there is one, once it accepts connections. */
export interface ListeningReport {
  readonly raftline: 'listening';
  readonly httpAddress: string | undefined;
  readonly etcdAddress: string | undefined;
}

/** What has changed since a node's last report. */
export interface NodeReport {
  readonly raftline: 'report';
  /** A `NodeView`, if it has changed. */
  readonly view?: unknown;
  /** The messages sent to other nodes. `at` is how many milliseconds ago each was sent. */
  readonly messages: readonly { readonly to: string; readonly type: string; readonly at: number }[];
  readonly counts: Readonly<Record<string, number>>;
}
