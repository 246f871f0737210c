import { columns } from '../../cli/program/layout.ts';
import { verbNamed } from '../../cli/program/verb.ts';
import { splitWords, withoutComment } from '../../cli/program/words.ts';
import { nearest } from '../../src/wire/text.ts';
import { COMMANDS, type LabCluster, type LabNode, NoAnswer } from './commands.ts';

/** Milliseconds that a node has to answer by default. This is a little more than its own limit. */
const TIMEOUT = 5_000;
const MARGIN = 1_000;
/** The longest line of a reply that is laid out. A member in `status` fits it. */
const LINE = 100;

/** The password in a line of JSON. Nobody else who watches the lab should see it. */
const PASSWORD = /("password"\s*:\s*)"(?:[^"\\]|\\.)*"/g;

/** The verbs of `raftline` for which the lab has no command of its own, such as `watch`. They print by themselves. */
export interface OtherVerbs {
  readonly names: readonly string[];
  run(line: string, nodes: readonly LabNode[]): Promise<void>;
  /** Ends the verb that runs; false when none does. */
  interrupt(): boolean;
}

const NO_OTHERS: OtherVerbs = { names: [], run: async () => {}, interrupt: () => false };

/** Carries out the lines that a person types at the lab. */
export class Session {
  readonly #cluster: LabCluster;
  readonly #others: OtherVerbs;
  readonly #onDone: (line: string, answer: string) => void;
  /** The node that gets the lines that name no node. */
  #favourite: LabNode | undefined;
  #isOver = false;

  /** `onDone` receives every line and its result. */
  constructor(
    cluster: LabCluster,
    onDone: (line: string, answer: string) => void = () => {},
    others: OtherVerbs = NO_OTHERS,
  ) {
    this.#cluster = cluster;
    this.#onDone = onDone;
    this.#others = others;
  }

  /** True once `quit` has been typed. */
  get isOver(): boolean {
    return this.#isOver;
  }

  /** The text before the next line. */
  get prompt(): string {
    return this.#favourite === undefined ? 'lab> ' : `lab @${this.#favourite.id}> `;
  }

  /** Interrupts the running command. Returns false if there is none that can be interrupted. */
  interrupt(): boolean {
    return this.#others.interrupt();
  }

  /** Carries out a line, and resolves with the text to print. Never rejects. */
  async execute(line: string): Promise<string> {
    const answer = await this.#execute(line.trim()).catch(error =>
      error instanceof Error ? error.message : String(error),
    );
    if (line.trim() !== '') this.#onDone(line.trim().replace(PASSWORD, '$1"…"'), answer);
    return answer;
  }

  async #execute(line: string): Promise<string> {
    const [, id, rest = ''] = /^@(\S*)\s*(.*)$/s.exec(line) ?? [];
    if (id !== undefined) return this.#tell(this.#cluster.node(id), uncommented(rest));
    if (line.startsWith('{')) return this.#tell(this.#favourite, line);
    return this.#command(uncommented(line));
  }

  async #command(line: string): Promise<string> {
    const [name = '', after] = nameAndRest(line);
    const command = own(COMMANDS, name);
    if (command !== undefined && command.isMeant?.(this.#cluster, after) !== false) {
      return command.run(this.#cluster, after);
    }
    switch (name) {
      case '':
        return '';
      case 'help':
        return help(this.#others.names);
      case 'use':
        return this.#use(after);
      case 'quit':
      case 'exit':
        if (after !== '') throw new Error(`usage: ${name}; it stops every node, and ends`);
        this.#isOver = true;
        return '';
    }
    if (own(KV_VERBS, verbNamed(name)) === undefined && !this.#others.names.includes(name))
      throw unknown(name, [...names(), ...this.#others.names]);
    return this.#tell(this.#favourite, line);
  }

  #use(id: string): string {
    this.#favourite = id === '' ? undefined : this.#cluster.node(id);
    return id === '' ? 'asks the first node that can be reached' : `asks ${id}; use alone forgets it`;
  }

  /** Sends a request to a node: a verb, a line of JSON, or a word like `ping`. */
  async #tell(node: LabNode | undefined, text: string): Promise<string> {
    const [name = '', rest] = nameAndRest(text);
    const verb = own(KV_VERBS, verbNamed(name));
    if (verb !== undefined) return this.#ask(node, requestLine(name, verb, rest));
    if (this.#others.names.includes(name)) {
      await this.#others.run(text, node === undefined ? this.#running : [node]);
      return '';
    }
    if (text.startsWith('{')) return this.#ask(node, text);
    if (['help', 'hello', 'status'].includes(text))
      return this.#ask(node, JSON.stringify({ op: text }), laidOut);
    if (text === '') throw new Error(`ask ${node?.id} what? For example: @${node?.id} get /app/db`);
    throw new Error(
      `a node is asked ${Object.keys(KV_VERBS).join(', ')}, status, hello, help, or a line of JSON`,
    );
  }

  get #running(): readonly LabNode[] {
    return this.#cluster.nodes.filter(node => node.state === 'running');
  }

  async #ask(chosen: LabNode | undefined, line: string, format = (reply: string) => reply): Promise<string> {
    for (const node of chosen === undefined ? this.#running : [chosen]) {
      try {
        return `${node.id}  ${format(await node.ask(line, timeoutOf(line)))}`;
      } catch (error) {
        if (!(error instanceof NoAnswer)) throw error;
        // Another node is asked only if this one did not get the line. Otherwise a change could be applied twice.
        if (chosen === undefined && error.isRefused) continue;
        const state = node.state === 'running' ? '' : ` (it is ${node.state})`;
        throw new Error(`${node.id}${state}: ${error.message}`);
      }
    }
    throw new Error('no node runs: restart or resume one');
  }

  /** The completions of the last word of a line, for the tab key. */
  complete(line: string): [candidates: string[], word: string] {
    const word = /\S*$/.exec(line)?.[0] ?? '';
    const { ids } = this.#cluster;
    const before = line.slice(0, line.length - word.length).trim();
    const first = word.startsWith('@') ? ids.map(id => `@${id}`) : [...names(), ...this.#others.names];
    const candidates = before === '' ? first : before.startsWith('@') ? Object.keys(KV_VERBS) : ids;
    return [candidates.filter(each => each.startsWith(word)).map(each => `${each} `), word];
  }
}

/** The line without its comment. JSON lines have no comments, and stay unchanged. */
function uncommented(line: string): string {
  return line.startsWith('{') ? line : withoutComment(line).trim();
}

function names(): string[] {
  return [...Object.keys(KV_VERBS), ...Object.keys(COMMANDS), 'use', 'help', 'quit'];
}

function unknown(name: string, known: readonly string[]): Error {
  const near = nearest(name, known);
  return new Error(
    `there is no command ${name}${near === undefined ? '' : `: did you mean ${near}?`} (help lists all)`,
  );
}

function nameAndRest(line: string): [name: string, rest: string] {
  const [, name = '', rest = ''] = /^(\S*)\s*(.*)$/s.exec(line) ?? [];
  return [name, rest];
}

function own<T>(record: Readonly<Record<string, T>>, name: string): T | undefined {
  return Object.hasOwn(record, name) ? record[name] : undefined;
}

/** How long to wait for the answer to a line: its own time limit, and a little more. */
function timeoutOf(line: string): number {
  try {
    const { timeout } = JSON.parse(line);
    if (Number.isSafeInteger(timeout) && timeout > 0) return Math.min(timeout, 600_000) + MARGIN;
  } catch {
    // The line is not valid JSON. The node will report that.
  }
  return TIMEOUT + MARGIN;
}

/** Formats JSON. A value that is too long for one line gets a line for each of its parts. */
function laidOut(json: string, indent = ''): string {
  const value: unknown = JSON.parse(json);
  if (typeof value !== 'object' || value === null || indent.length + json.length <= LINE) return json;
  const deeper = `${indent}  `;
  const parts = Object.entries(value).map(([name, part]) => {
    const text = laidOut(JSON.stringify(part), deeper);
    return Array.isArray(value) ? text : `${JSON.stringify(name)}:${text}`;
  });
  const [open, close] = Array.isArray(value) ? ['[', ']'] : ['{', '}'];
  return `${open}\n${deeper}${parts.join(`,\n${deeper}`)}\n${indent}${close}`;
}

function help(others: readonly string[]): string {
  const rows = (entries: readonly { usage: string; about: string }[]) =>
    entries.map(({ usage, about }) => [usage, about] as const);
  const kv = columns([
    ...rows(Object.values(KV_VERBS)),
    ['{"op":"get","key":"/a"}', 'any line of JSON, sent as it is'],
    ['@n3 get /a', 'asks n3; also @n3 status, hello, help, or JSON'],
    ['use n3', 'asks n3 from now on; use alone forgets it'],
  ]);
  const ours = columns([
    ...rows(Object.values(COMMANDS)),
    ['help', 'this list'],
    ['quit', 'stops every node, and ends'],
  ]);
  const more = columns([[others.join(', '), 'as in raftline; for details: watch --help']]);
  return [
    `Ask the first node that can be reached:\n${kv}`,
    ...(others.length === 0 ? [] : [more]),
    `\nBreak and mend:\n${ours}`,
  ].join('\n');
}

interface KvVerb {
  readonly usage: string;
  readonly about: string;
  /** Flags, and whether each takes a value. */
  readonly flags: Readonly<Record<string, boolean>>;
  readonly request: (words: readonly string[], flags: ReadonlyMap<string, string>) => object | undefined;
}

const read = (flags: ReadonlyMap<string, string>) => (flags.has('--stale') ? { read: 'stale' } : {});

/** The verbs for keys, and the request that each makes; undefined when words are missing. */
export const KV_VERBS: Readonly<Record<string, KvVerb>> = {
  get: {
    usage: 'get KEY [--stale]',
    about: 'reads a key; --stale reads from this node, without asking the leader',
    flags: { '--stale': false },
    request: ([key, ...more], flags) =>
      key === undefined || more.length > 0 ? undefined : { op: 'get', key, ...read(flags) },
  },
  set: {
    usage: 'set KEY VALUE [--if-mod N | --if-absent]',
    about: 'writes a key, if the condition holds',
    flags: { '--if-mod': true, '--if-absent': false },
    request: ([key, ...value], flags) => {
      if (key === undefined || value.length === 0) return undefined;
      const mod = flags.get('--if-mod');
      return {
        op: 'set',
        key,
        value: value.join(' '),
        ...(mod !== undefined && { if: { mod: Number(mod) } }),
        ...(flags.has('--if-absent') && { if: { absent: true } }),
      };
    },
  },
  add: {
    usage: 'add /KEY [BY]',
    about: 'adds 1, or BY, to the number in a key',
    flags: {},
    request: ([key, by = '1', ...more]) =>
      key === undefined || more.length > 0
        ? undefined
        : { op: 'add', key, by: /^-?\d+$/.test(by) ? Number(by) : by },
  },
  remove: {
    usage: 'remove KEY [--prefix]',
    about: 'removes a key, or with --prefix all keys that begin with it',
    flags: { '--prefix': false },
    request: ([key, ...more], flags) =>
      key === undefined || more.length > 0
        ? undefined
        : { op: 'remove', [flags.has('--prefix') ? 'prefix' : 'key']: key },
  },
  list: {
    usage: 'list [PREFIX] [--depth N] [--values] [--stale]',
    about: 'lists keys in order',
    flags: { '--depth': true, '--values': false, '--stale': false },
    request: ([prefix, ...more], flags) => {
      if (more.length > 0) return undefined;
      const depth = flags.get('--depth');
      return {
        op: 'list',
        ...(prefix !== undefined && { prefix }),
        ...(depth !== undefined && { depth: Number(depth) }),
        ...(flags.has('--values') && { values: true }),
        ...read(flags),
      };
    },
  },
  ping: {
    usage: 'ping',
    about: 'checks that a node answers',
    flags: {},
    request: words => (words.length > 0 ? undefined : { op: 'ping' }),
  },
};

/** The request line for a verb and its words. Throws the usage when the words are wrong. */
export function requestLine(name: string, verb: KvVerb, line: string): string {
  const words: string[] = [];
  const flags = new Map<string, string>();
  const rest = splitWords(line);
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    const takesValue = Object.hasOwn(verb.flags, word) ? verb.flags[word] : undefined;
    if (takesValue !== undefined) flags.set(word, takesValue ? (rest.shift() ?? '') : '');
    else if (word.startsWith('--')) throw new Error(`${name} has no ${word}; usage: ${verb.usage}`);
    else words.push(word);
  }
  const request = verb.request(words, flags);
  if (request === undefined) throw new Error(`usage: ${verb.usage}`);
  return JSON.stringify(request);
}
