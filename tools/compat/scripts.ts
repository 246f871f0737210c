import { dirname, join } from 'node:path';
import { buildGoProgram, type CompatCase, requireProgram, runForLines } from './compat-case.ts';

const SCRIPT_TIMEOUT_MS = 300_000;

export const etcdctl: CompatCase = {
  name: 'etcdctl',
  description: 'the command line of etcd: a command for each thing that people do',
  prepare() {
    requireProgram('timeout');
    const program = buildGoProgram('go.etcd.io/etcd/etcdctl/v3', 'etcdctl');
    const path = `${dirname(program)}:${process.env.PATH}`;
    return {
      run: ({ endpoints }, directory) =>
        runScript('etcdctl.sh', { PATH: path, ETCDCTL_ENDPOINTS: endpoints.join(','), DIR: directory }),
    };
  },
};

export const apisix: CompatCase = {
  name: 'apisix',
  description: 'the JSON over HTTP that the gateway APISIX sends, by curl',
  prepare() {
    requireProgram('curl');
    return {
      run: ({ endpoints: [endpoint = ''] }, directory) =>
        runScript('apisix.sh', { ENDPOINT: endpoint, DIR: directory }),
    };
  },
};

/** Runs a shell script from this directory, and resolves with its normalized output. */
export async function runScript(name: string, env: Readonly<Record<string, string>>): Promise<string[]> {
  const path = join(import.meta.dirname, `../../tools/compat/${name}`);
  return (await runForLines('sh', [path], { env, timeout: SCRIPT_TIMEOUT_MS })).map(normalizeLine);
}

/** Strips what must differ: ids, addresses, times and the Raft term. A log line is reduced to its status code. */
function normalizeLine(line: string): string {
  const code = /^\{"level":"warn".*"error":"rpc error: code = (\w+)/.exec(line)?.[1];
  if (code !== undefined) return `code ${code}`;
  return (
    line
      // Up to version 3.5, etcd repeated the message in a second field, which APISIX reads.
      .replace(/"error":("[^"]*"),(?="code":\d+,"message":\1)/, '')
      .replace(/"\d+\.\d+\.\d+"/g, '"VERSION"')
      .replace(/(\w+:\/\/)?127\.0\.0\.1:\d+/g, 'ADDRESS')
      .replace(/\b([0-9a-f]{12,16}|\d{15,20})\b/g, 'ID')
      // raftline's lease ids are small numbers.
      .replace(/^(\/lock\/|\/leader\/)[0-9a-f]+$|("(?:ID|lease)":")\d+/g, '$1$2ID')
      .replace(/(raft_term":"?|RaftTerm" : |AuthRevision: |took = )[\w.]+/g, '$1N')
      // Headers nested in a transaction have only a revision in etcd, but all fields in raftline.
      .replace(
        /(?<="response_\w+":\{"header":\{)"cluster_id":"ID","member_id":"ID",(.*?),"raft_term":"N"/g,
        '$1',
      )
      // The width of a column depends on its content.
      .replace(/([ ─])\1+/g, '$1')
  );
}
