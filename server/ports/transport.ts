/**
 * Carries messages between the nodes of a cluster. Messages may be lost or delayed. The transport makes sure that a
 * message comes from the node that it names, and that it was sent to this node in this cluster.
 */
export interface Transport<Message> {
  /** Best effort. Returns false if the message is known to have been dropped. */
  send(to: string, message: Message): boolean;
  /** Whether the connection to the given node is open. */
  isUp(to: string): boolean;
}

export interface TransportListener<Message> {
  onMessage(from: string, message: Message): void;
  /** Called when a connection to or from a peer is (re-)established. */
  onLinkUp(to: string): void;
  /**
   * The connection to a node was lost. Unacknowledged messages may or may not have arrived. If `wasUp` is false, the
   * connection never opened and nothing was sent.
   */
  onLinkDown(to: string, wasUp: boolean): void;
  /**
   * A peer has opened a new connection to this node. Messages on its previous connection may have been lost, even if
   * `onLinkDown` was not called.
   */
  onPeerAccepted?(from: string): void;
  /**
   * A node seems to have crashed: its connections in both directions are closed, and a new one was refused. Called
   * again for each refusal. A proxy or a firewall can give the same signs for a node that is running.
   */
  onPeerSuspected?(id: string): void;
}

/** An encoded message: a header of plain fields, and lines that the transport carries unchanged. */
export interface Frame {
  readonly header: Readonly<Record<string, unknown>>;
  readonly lines: readonly string[];
  /** The lines joined with newlines, if the sender has them in that form. */
  readonly text?: string;
  /** Each line with its newline, as bytes, if some are long. `lines` is then computed lazily. */
  readonly bytes?: readonly Uint8Array[];
  /** The bytes of all lines, if the sender knows them. */
  readonly size?: number;
  /** The number of lines of an `entries` frame, which is known without encoding them. */
  readonly entryCount?: number;
  /** `entries` is sent urgently, since clients wait. `commit` is only a commit index, superseded by the next append. */
  readonly payloadKind?: 'entries' | 'commit';
  /** Set on a small message that may overtake earlier ones, and must not wait for them. */
  readonly isControl?: boolean;
  /** Set on a control message that lets the peer check whether the earlier messages are stuck (see `StallDetector`). */
  readonly probesStall?: boolean;
}

/** Encodes messages for a transport, and decodes them. */
export interface Codec<Message> {
  encode(message: Message): Frame;
  /**
   * Throws if the header and lines are not a valid message. `bytes` holds the raw form of each long ASCII line,
   * including its newline.
   */
  decode(
    header: Readonly<Record<string, unknown>>,
    lines: readonly string[],
    bytes?: readonly (Buffer | undefined)[],
  ): Message;
}
