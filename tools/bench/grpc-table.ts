import { PROGRAM } from '../../lab/cluster/node-process.ts';
import { freeAddresses } from '../shared/free-ports.ts';
import type { Etcd } from './etcd.ts';
import type { ClientKind } from './requests.ts';
import { etcdCluster, type Subject, startNodes } from './subjects.ts';
import { comparedWith, rowsOf, type Table } from './tables.ts';

export const GRPC_TABLE = 'grpc';
/** The throughput of the native API, relative to the etcd port. */
const GOAL = 0.8;

/** One node, addressed at the port that this flag opens. */
function nodeWithPort(name: string, flag: '--grpc-listen' | '--etcd', program = PROGRAM): Subject {
  return {
    name,
    start: async data => {
      const [address = ''] = await freeAddresses(1);
      return { ...(await startNodes({ nodes: 1, data, flags: [flag, address], program })), address };
    },
  };
}

/** Compares both gRPC APIs of a node with etcd, and with those of another version if there is one. It needs Go. */
export function grpcTable(etcd: Etcd, otherProgram: string | undefined): Table {
  const etcdPort = nodeWithPort('etcd port', '--etcd');
  const compared = (subject: Subject, kind: ClientKind) => comparedWith(etcdPort.name, rowsOf(subject, kind));
  const native = compared(nodeWithPort('native gRPC', '--grpc-listen'), 'grpc-go-native');
  const rows = [
    ...rowsOf(etcdPort, 'grpc-go-etcd'),
    ...native.map(row => ({ ...row, goals: [GOAL] })),
    ...compared(etcdCluster(etcd, 1), 'grpc-go-etcd'),
  ];
  if (otherProgram !== undefined)
    rows.push(
      ...compared(nodeWithPort('etcd port, other version', '--etcd', otherProgram), 'grpc-go-etcd'),
      ...compared(
        nodeWithPort('native gRPC, other version', '--grpc-listen', otherProgram),
        'grpc-go-native',
      ),
    );
  return {
    name: GRPC_TABLE,
    title: 'The two gRPC APIs',
    about:
      'One node, and one grpc-go client with 64 callers on four connections. Values have 100 bytes. Reads are linearizable. Rounds are three times as long as in other tables.',
    loads: [{ callers: 64, depth: 1 }],
    timeScale: 3,
    shows: 'ratio',
    rows,
  };
}
