import { randomBytes } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { NodeProcess, PROGRAM } from '../../lab/cluster/node-process.ts';
import { until } from '../../lab/cluster/poll.ts';
import { postToEtcd } from '../bench/etcd.ts';
import { freeAddresses } from '../shared/free-ports.ts';
import { buildGoProgram, type Judge, requireProgram, runForLines } from './compat-case.ts';
import { findKubernetes, startControlPlane } from './kubernetes.ts';
import { startEtcdServer } from './servers.ts';

const GUIDE = new URL('../../docs/guides/migration.md', import.meta.url);
const COMMAND_TIMEOUT_MS = 120_000;
const CONFIG_MAPS_URL = '/api/v1/namespaces/shop/configmaps';
/** Close to Kubernetes' limit of 1 MiB for a Secret. */
const SECRET_BYTES = 1_000_000;
/** Close to etcd's limit for a request. */
const LARGE_VALUE_BYTES = 1_572_000;
const BINARY_KEY = Buffer.of(0xff, 0, 0xc3).toString('base64');

type Kubectl = (...args: string[]) => Promise<string[]>;
type Shell = (script: string, env?: Readonly<Record<string, string>>) => Promise<string[]>;

/** Follows the guides from etcd to raftline and on to a new etcd, and starts the Kubernetes API server on each. */
export const migration: Judge = {
  name: 'migration',
  description: "moving Kubernetes' data in from etcd and out to etcd, with the commands of the guides",
  async judge({ etcd }, directory) {
    for (const name of ['awk', 'bash', 'curl', 'jq', 'split']) requireProgram(name);
    const binDir = findKubernetes();
    const shell = createShell(directory);
    const failures: string[] = [];
    const check = (rule: string, holds: boolean, output: readonly string[] = []) => {
      if (!holds) failures.push(`not true: ${rule}`, ...output);
    };
    const withApiServer = async <T>(
      name: string,
      endpoint: string,
      use: (kubectl: Kubectl) => Promise<T>,
    ) => {
      const home = join(directory, `api-server-${name}`);
      mkdirSync(home);
      const { kubectl, stop } = await startControlPlane(binDir, [endpoint], home, { hasControllers: false });
      return use(kubectl).finally(stop);
    };
    /** All keys that have no lease, with their values, in base64. */
    const dump = async (endpoint: string): Promise<string[]> => {
      const [json = ''] = await shell(`etcdctl --endpoints=${endpoint} get --prefix '' -w json`);
      const { kvs }: { kvs: { key: string; value?: string; lease?: number }[] } = JSON.parse(json);
      return kvs.filter(({ lease }) => lease === undefined).map(({ key, value }) => `${key} ${value}`);
    };

    const servers: { stop(): Promise<void> }[] = [];
    const startEtcd = async (name: string) => {
      const server = await startEtcdServer(etcd, join(directory, name), {});
      servers.push(server);
      return server.endpoints[0] ?? '';
    };
    try {
      const source = await startEtcd('source');
      await postToEtcd(source, 'kv/put', { key: BINARY_KEY, value: BINARY_KEY });
      await postToEtcd(source, 'kv/put', {
        key: btoa('/large'),
        value: randomBytes(LARGE_VALUE_BYTES).toString('base64'),
      });
      const before = await withApiServer('source', source, async kubectl => {
        const file = join(directory, 'bytes');
        writeFileSync(file, randomBytes(SECRET_BYTES));
        await kubectl('create', 'namespace', 'shop');
        await kubectl('create', 'secret', 'generic', 'bytes', '-n=shop', `--from-file=${file}`);
        await kubectl('create', 'configmap', 'at-source', '-n=shop', '--from-literal=db=pg');
        return { objects: await listObjects(kubectl), rev: await listRevision(kubectl) };
      });
      check('the API server stores two objects in etcd', before.objects.length === 2);

      const [address = '', endpoint = ''] = await freeAddresses(2);
      servers.push(await startRestoredNode(shell, directory, address, endpoint));
      const env = { RAFTLINE_ADDRESS: address, ETCDCTL_ENDPOINTS: source };
      const imported = await shell(`${guideCommand('etcdctl get --prefix')} 2>&1`, env);
      check('import does not warn of a lower revision', !imported.join().includes('miss events'), imported);
      const keysIn = await dump(source);
      check('raftline has the keys and values of etcd', isDeepStrictEqual(await dump(endpoint), keysIn));
      const resumed = await shell(
        `etcdctl --endpoints=${endpoint} watch --prefix / --rev=${before.rev + 1} 2>&1 || true`,
      );
      check(
        'a resumed etcd watch fails as compacted',
        resumed.join().includes('has been compacted'),
        resumed,
      );

      const between = await withApiServer('raftline', endpoint, async kubectl => {
        check(
          'the objects survive the move in',
          isDeepStrictEqual(await listObjects(kubectl), before.objects),
        );
        const expired = await watchFrom(kubectl, before.rev);
        check(
          'a resumed Kubernetes watch is told to list again',
          expired.join().includes('"code":410'),
          expired,
        );
        return createAndWatch(kubectl, 'at-raftline');
      });
      check('a watch of raftline reports a new object', between.isReported);

      const target = await startEtcd('target');
      await shell(guideCommand('raftline export --base64'), { ...env, ENDPOINT: `http://${target}` });
      const keysOut = await dump(endpoint);
      check('etcd has the keys and values of raftline', isDeepStrictEqual(await dump(target), keysOut));
      await withApiServer('target', target, async kubectl => {
        check(
          'the objects survive the move out',
          isDeepStrictEqual(await listObjects(kubectl), between.objects),
        );
        check(
          'a watch of the new etcd reports a new object',
          (await createAndWatch(kubectl, 'at-target')).isReported,
        );
      });
      const summary = `${keysIn.length} keys moved in and ${keysOut.length} moved out; ${failures.length === 0 ? 'all checks pass' : 'checks failed'}`;
      return { summary, failures };
    } finally {
      for (const server of servers) await server.stop();
    }
  },
};

/** Runs bash scripts that can call `raftline` and `etcdctl`. */
function createShell(directory: string): Shell {
  const etcdctl = buildGoProgram('go.etcd.io/etcd/etcdctl/v3', 'etcdctl');
  const base = { PATH: `${dirname(etcdctl)}:${process.env.PATH}`, NODE: process.execPath, PROGRAM };
  const prelude = 'set -o pipefail; raftline() { "$NODE" "$PROGRAM" "$@"; }';
  return (script, env) =>
    runForLines('bash', ['-c', `${prelude}\n${script}`], {
      cwd: directory,
      env: { ...base, ...env },
      timeout: COMMAND_TIMEOUT_MS,
    });
}

function guideCommand(start: string): string {
  const command = readFileSync(GUIDE, 'utf8')
    .split(/\n(?! )/) // an indented line continues a command
    .find(text => text.startsWith(start));
  if (command === undefined) throw new Error(`the migration guide has no command "${start}"`);
  return command;
}

/** The first two steps of "Replacing an etcd cluster", for a cluster of one node. */
async function startRestoredNode(
  shell: Shell,
  directory: string,
  address: string,
  endpoint: string,
): Promise<NodeProcess> {
  const nodes = `n1=${address}`;
  const start = async (data: string, ...flags: string[]) => {
    const node = new NodeProcess(
      { id: 'n1', address },
      { flags: ['--data', join(directory, data), ...flags] },
    );
    await node.start();
    await until(
      'the node leads',
      async () => JSON.parse(await node.request('{"op":"get","key":"a"}', COMMAND_TIMEOUT_MS)).ok,
    );
    return node;
  };
  const seed = await start('seed', '--nodes', nodes);
  await shell(`raftline backup empty.ndjson --address ${address}`).finally(() => seed.stop());
  await shell(`raftline restore empty.ndjson --data restored --id n1 --nodes ${nodes}`);
  return start('restored', '--etcd', endpoint);
}

/** One line for each object: its name, id and data. */
function listObjects(kubectl: Kubectl): Promise<string[]> {
  const template = '{range .items[*]}{.metadata.name} {.metadata.uid} {.data}{"\\n"}{end}';
  return kubectl('get', 'configmaps,secrets', '-n=shop', `-o=jsonpath=${template}`);
}

async function listRevision(kubectl: Kubectl): Promise<number> {
  return Number(
    JSON.parse((await kubectl('get', `--raw=${CONFIG_MAPS_URL}`)).join('')).metadata.resourceVersion,
  );
}

function watchFrom(kubectl: Kubectl, rev: number): Promise<string[]> {
  return kubectl('get', `--raw=${CONFIG_MAPS_URL}?watch=true&timeoutSeconds=3&resourceVersion=${rev}`);
}

async function createAndWatch(kubectl: Kubectl, name: string) {
  const rev = await listRevision(kubectl);
  await kubectl('create', 'configmap', name, '-n=shop', '--from-literal=db=pg');
  const isReported = (await watchFrom(kubectl, rev)).some(
    line => line.includes('"ADDED"') && line.includes(name),
  );
  return { isReported, objects: await listObjects(kubectl) };
}
