import { OP_ALIASES } from '../../src/wire/ops.ts';

/** A flag of a verb. Every flag may be given as `--name value` or `--name=value`; a boolean one as `--name`. */
export interface Flag {
  /**
   * A `duration` is written as `500ms`, `5s`, `30m`, `12h` or `7d`, or as seconds, and comes in milliseconds. `milliseconds` are
   * the same, but a number without a unit counts milliseconds. A `time` is a point in time in the past, as people type it (see
   * `times.ts`), and comes in milliseconds since 1970. `seconds` is a length of time, too: `30`, `30s` or `5m`. It comes in
   * seconds.
   */
  readonly type: 'boolean' | 'string' | 'integer' | 'duration' | 'milliseconds' | 'seconds' | 'time';
  /** How the value is shown in help, such as `MS` or `A[,B…]`. */
  readonly value?: string;
  readonly about: string;
  /** The smallest allowed integer, or number of seconds; 0 by default. For a duration, milliseconds; 1 by default. */
  readonly min?: number;
}

/** The parsed arguments of a verb: the words in their order, and the flags. */
export interface Invocation {
  readonly args: readonly string[];
  readonly flags: Readonly<Record<string, string | number | boolean | undefined>>;
  /** The command after `--`, for a verb that takes one. For other verbs, everything after `--` belongs to `words`. */
  readonly childArgv: readonly string[];
}

/** One verb of the program. */
export interface Command {
  readonly name: string;
  /** One line for the list of verbs. */
  readonly about: string;
  /** The arguments, such as `get KEY`. */
  readonly usage: string;
  /** Paragraphs and examples for its own `--help`. */
  readonly details?: string;
  readonly flags: Readonly<Record<string, Flag>>;
  /** Fewest and most words after the verb. */
  readonly arity: readonly [least: number, most: number];
  /** Set if flags may also come from variables and a file. Then `--flag=false` takes precedence over them. */
  readonly hasSettings?: true;
  /** Whether a command can follow `--`. It is then in `rest`. */
  readonly takesCommand?: boolean;
  /** False if a command line is only about files, so that it needs no login. Default: every one asks a node. */
  contactsNode?(invocation: Invocation): boolean;
  /**
   * Runs the verb, and resolves with the exit status: 0 done, 1 no, 2 wrong usage or bad request, 3 no answer, 4
   * denied.
   */
  run(invocation: Invocation): Promise<number>;
}

/** Other names for some verbs, which people know from other programs. */
export const ALIASES: ReadonlyMap<string, string> = new Map<string, string>([...OP_ALIASES, ['mv', 'move']]);

/** The verb that a word stands for. */
export function resolveAlias(name: string): string {
  return ALIASES.get(name) ?? name;
}

export const DEFAULT_ADDRESS = '127.0.0.1:7001';

/** The flags of every client verb for the connection: the nodes, the user, TLS and the timeout. */
export const CONNECTION_FLAGS: Readonly<Record<string, Flag>> = {
  address: {
    type: 'string',
    value: 'A[,B…]',
    about: `nodes to ask, tried in turn (RAFTLINE_ADDRESS, or ${DEFAULT_ADDRESS})`,
  },
  user: {
    type: 'string',
    value: 'NAME',
    about: 'log in as this user (RAFTLINE_USER); the password is asked for, or in RAFTLINE_PASSWORD(_FILE)',
  },
  'tls-ca': {
    type: 'string',
    value: 'FILE',
    about: 'speak TLS, and trust nodes with a certificate of this authority (RAFTLINE_TLS_CA)',
  },
  'tls-cert': { type: 'string', value: 'FILE', about: 'certificate of the user (RAFTLINE_TLS_CERT)' },
  'tls-key': { type: 'string', value: 'FILE', about: 'its key (RAFTLINE_TLS_KEY)' },
  timeout: {
    type: 'milliseconds',
    about: 'milliseconds to wait for an answer (5000), or a time such as 30s',
  },
};

export const QUIET_FLAG: Flag = {
  type: 'boolean',
  about: 'print only what was asked for, and errors; the exit status tells the rest',
};

export const CLIENT_FLAGS: Readonly<Record<string, Flag>> = {
  ...CONNECTION_FLAGS,
  json: { type: 'boolean', about: 'print the reply line as it came' },
  quiet: QUIET_FLAG,
};

/** The error for a wrong command line. The message says what is wrong, and how to correct it. The exit status is 2. */
export class UsageError extends Error {
  constructor(message: string) {
    super(message);
    this.name = 'UsageError';
  }
}
