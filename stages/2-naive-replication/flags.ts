/** The command line of every server from stage 2 on. These are the flags that `raftline judge` passes. */
import minimist from 'minimist';
import { type Address, type NodeAddress, parseAddress, parseNodes } from '../../src/wire/address.ts';
import { stop, stopForHelp } from '../0-kv/stop.ts';

const FIRST_STAGE_WITH_DATA = 4;
const FIRST_STAGE_WITH_VOTERS = 8;

export interface Flags {
  /** The stage of this server. It is no flag. */
  readonly stage: number;
  readonly id: string;
  /** By default, this node's address in `nodes`. */
  readonly listen: Address;
  /** All nodes, including this one. The first one leads until stage 6 adds elections. */
  readonly nodes: readonly [NodeAddress, ...NodeAddress[]];
  /** From stage 4: the directory of the log. */
  readonly data: string;
  /** In stage 8: the nodes that the cluster started with. By default, all of `nodes`. */
  readonly voters: readonly string[];
}

/** Exits with a message if the command line is invalid. */
export function readFlags({ stage }: Pick<Flags, 'stage'>): Flags {
  const data = stage >= FIRST_STAGE_WITH_DATA ? ' --data DIR' : '';
  const optional = `[--listen HOST:PORT]${stage >= FIRST_STAGE_WITH_VOTERS ? ' [--voters n1,…]' : ''}`;
  const usage = `usage: server.ts --id n1 --nodes n1=HOST:PORT,n2=…${data} ${optional}`;
  stopForHelp(usage);
  try {
    const flags = minimist(process.argv.slice(2), {
      string: ['id', 'nodes', 'listen', 'data', 'voters'],
      unknown: argument => reject(`unknown argument ${argument}`),
    });
    for (const name of ['id', 'nodes', ...(stage >= FIRST_STAGE_WITH_DATA ? ['data'] : [])])
      if (typeof flags[name] !== 'string' || flags[name] === '') reject(`--${name} needs one value`);
    const nodes = parseNodes(flags.nodes) as [NodeAddress, ...NodeAddress[]];
    const find = (id: string) => nodes.find(node => node.id === id) ?? reject(`"${id}" is not in --nodes`);
    const self = find(flags.id);
    const voters: NodeAddress[] = flags.voters?.split(',').map(find) ?? nodes;
    const listen = parseAddress(flags.listen ?? self.address);
    return { stage, id: self.id, listen, nodes, data: flags.data, voters: voters.map(({ id }) => id) };
  } catch (error) {
    return stop(`${(error as Error).message}\n${usage}`, 2);
  }
}

function reject(message: string): never {
  throw new Error(message);
}
