/** The commands of a scenario (sim/core/scenario.ts), as the sentences that the page shows for them. */
import { getOwn } from '../../src/collections/get-own.ts';

const list = (items: readonly string[]) => new Intl.ListFormat('en-GB').format(items);
const counted = (count: string, noun: string) => `${count} ${noun}${count === '1' ? '' : 's'}`;

function describeCluster(...words: string[]): string {
  const [members = '', outsiders] = words.join(' ').split(' + ');
  const outside = outsiders === undefined ? '' : `, and ${list(outsiders.split(' '))} outside it`;
  return `A cluster starts with ${list(members.split(' '))}${outside}`;
}

function describeDisk(id: string, ...words: string[]): string {
  const log = words.includes('log') ? (words[words.indexOf('log') + 1] ?? '') : '';
  const runs = log.split(',').flatMap(run => {
    const [term, count = '1'] = run.split('x');
    return term === '' ? [] : [`${count} of term ${term}`];
  });
  return `The disk of ${id} has ${runs.length === 0 ? 'no entries' : `these entries: ${list(runs)}`}`;
}

function describeDelivery(from?: string, to?: string, count?: string): string {
  if (from === undefined) return 'All messages arrive, and so do the replies to them';
  return `${to} gets ${count === undefined ? 'the messages' : counted(count, 'message')} from ${from}`;
}

/** Null for the commands that only print something for the test. */
const SENTENCES: Readonly<Record<string, ((...args: string[]) => string) | null>> = {
  cluster: describeCluster,
  disk: describeDisk,
  tick: (id, count = '1') =>
    `The ${id === 'all' ? 'clocks of all nodes advance' : `clock of ${id} advances`} by ${counted(count, 'tick')}`,
  'time-out': id => `The election timeout of ${id} passes`,
  elect: id => `The election timeout of ${id} passes, and the election runs to its end`,
  compact: id => `${id} takes a snapshot, and compacts its log`,
  propose: (id, ...commands) => `A client asks ${id} to write ${list(commands)}`,
  read: (id, number) => `A client sends read ${number} to ${id}`,
  transfer: (id, to) => `${id} is asked to transfer its leadership to ${to}`,
  learn: (id, ...ids) => `${id} is asked to add ${list(ids)} without a vote`,
  vote: (id, ...ids) => `${id} is asked to change the voters to ${list(ids)}`,
  force: (id, ...ids) =>
    `${id} is asked to change the voters to ${list(ids)}, without waiting for them to catch up`,
  deliver: describeDelivery,
  round: () => 'The messages in flight arrive',
  arrive: (from, to, number) => `${to} gets message ${number} from ${from}`,
  drop: (from, to) => `The messages from ${from} to ${to} are lost`,
  duplicate: (from, to) => `The messages from ${from} to ${to} are duplicated`,
  reverse: (from, to) => `The messages from ${from} to ${to} are put in reverse order`,
  keep: (from, to) => `The network keeps copies of the messages from ${from} to ${to}`,
  replay: (from, to) => `${to} gets the old copies of the messages from ${from}`,
  cut: (a, b) => `The link between ${a} and ${b} is cut`,
  'cut-one-way': (from, to) => `Messages from ${from} no longer reach ${to}`,
  isolate: id => `${id} is cut off from all others`,
  partition: (...groups) =>
    `The network splits ${groups.map(group => list(group.split(','))).join(' from ')}`,
  heal: () => 'All links are repaired',
  'hold-disk': id => `The disk of ${id} stalls`,
  sync: id => `The disk of ${id} completes an fsync`,
  'release-disk': id => `The disk of ${id} works again`,
  crash: id => `${id} crashes`,
  restart: id => `${id} restarts`,
  reboot: id => `${id} crashes and restarts, unnoticed by the others`,
  reconnect: (id, peer) => `${id} connects to ${peer} again`,
  state: null,
  travelling: null,
  count: null,
};

/** Undefined for a line in which nothing happens. */
export function sentenceFor(line: string): string | undefined {
  const [command = '', ...args] = line.trim().split(/\s+/);
  const describe = getOwn(SENTENCES, command);
  if (command === '' || describe === null) return undefined;
  return describe === undefined ? line : `${describe(...args)}.`;
}
