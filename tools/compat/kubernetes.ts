import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '../../lab/cluster/poll.ts';
import { Daemon } from '../bench/processes.ts';
import { freePorts } from '../shared/free-ports.ts';
import { type CompatCase, findPrograms, runForLines } from './compat-case.ts';

const PROGRAMS = ['kube-apiserver', 'kube-controller-manager', 'kube-scheduler', 'kubectl'];
const PACKAGES = ['kubernetes-server=1.34.3', 'kubernetes-client=1.34.3'];
/** The timeouts for one kubectl command, and for the control plane's reconciliation. */
const KUBECTL_TIMEOUT_MS = 30_000;
const CONVERGE_TIMEOUT_MS = 90_000;
/** The number of objects that are created during the leader failover. */
const FAILOVER_OBJECT_COUNT = 30;

/** Returns the directory of the Kubernetes programs. */
export const findKubernetes = () => findPrograms('kubernetes', PROGRAMS, PACKAGES);

/** A Node object without a kubelet, so that the scheduler has somewhere to put pods. */
const FAKE_NODE = {
  apiVersion: 'v1',
  kind: 'Node',
  metadata: { name: 'one' },
  status: { allocatable: { cpu: '8', memory: '8Gi', pods: '100' }, capacity: { cpu: '8', memory: '8Gi' } },
};

/** Three pods that tolerate an unreachable node. */
const DEPLOYMENT = {
  apiVersion: 'apps/v1',
  kind: 'Deployment',
  metadata: { name: 'web', namespace: 'shop' },
  spec: {
    replicas: 3,
    selector: { matchLabels: { app: 'web' } },
    template: {
      metadata: { labels: { app: 'web' } },
      spec: {
        containers: [{ name: 'web', image: 'web' }],
        tolerations: [{ operator: 'Exists' }],
        terminationGracePeriodSeconds: 0, // otherwise deletion would wait for a kubelet's confirmation
      },
    },
  },
};

/** Our example manifest for running raftline on Kubernetes. */
export const RAFTLINE_MANIFEST = join(import.meta.dirname, '../../examples/deploy/kubernetes.yaml');

/** Kubernetes stores events with a lease, so this event expires. */
const EVENT = {
  apiVersion: 'v1',
  kind: 'Event',
  metadata: { name: 'started', namespace: 'shop' },
  involvedObject: { kind: 'ConfigMap', name: 'settings', namespace: 'shop' },
  message: 'it began',
};

/** Runs the Kubernetes control plane with the server as its storage backend. */
export const kubernetes: CompatCase = {
  name: 'kubernetes',
  description:
    'the control plane of Kubernetes: objects, pods, events, compaction, and a leader that is killed',
  prepare() {
    const binDir = findKubernetes();
    return {
      requirements: { nodes: 3 },
      run: async (server, directory) => {
        const controlPlane = await startControlPlane(binDir, server.endpoints, directory);
        const { kubectl } = controlPlane;
        const create = async (object: object) => {
          const file = join(directory, 'object.json');
          writeFileSync(file, JSON.stringify(object));
          await kubectl('create', `--filename=${file}`);
        };
        const output: string[] = [];
        const record = async (...args: string[]) => output.push(...(await kubectl(...args)));
        const eventually = async (expected: string, ...args: string[]) => {
          const holds = async () => (await kubectl(...args)).join(' ') === expected;
          await until(`kubectl ${args.join(' ')} prints "${expected}"`, holds, CONVERGE_TIMEOUT_MS);
          output.push(`${args.slice(0, 2).join(' ')}: ${expected}`);
        };
        try {
          await record('create', 'namespace', 'shop');
          await record('create', 'configmap', 'settings', '-n=shop', '--from-literal=db=pg');
          const file = join(directory, 'bytes');
          writeFileSync(file, Buffer.from(Array.from({ length: 256 }, (_, byte) => byte)));
          await record('create', 'secret', 'generic', 'bytes', '-n=shop', `--from-file=${file}`);
          await record('get', 'secret', 'bytes', '-n=shop', '-o=jsonpath={.data.bytes}');
          await create(EVENT);
          await record('get', 'events', '-n=shop', '-o=name');

          await create(FAKE_NODE);
          await create(DEPLOYMENT);
          const podNodeNamesArgs = ['get', 'pods', '-n=shop', '-o=jsonpath={.items[*].spec.nodeName}'];
          await eventually('one one one', ...podNodeNamesArgs);
          await record('apply', '--validate=strict', '-n=shop', `--filename=${RAFTLINE_MANIFEST}`);

          const restart = await server.killLeader();
          for (let index = 0; index < FAILOVER_OBJECT_COUNT; index += 1) {
            const args = ['create', 'configmap', `c${index}`, '-n=shop', `--from-literal=at=${index}`];
            // etcd fails some requests while it has no leader.
            await until(`c${index} is there`, async () =>
              /created|exists/.test((await kubectl(...args)).join()),
            );
          }
          await restart();
          await record('get', 'configmaps', '-n=shop', '-o=name', '--chunk-size=7');
          await record('scale', 'deployment', 'web', '-n=shop', '--replicas=2');
          await eventually('one one', ...podNodeNamesArgs);

          await eventually('', 'get', 'event/started', '-n=shop', '--ignore-not-found');
          const compactedUrl =
            '/api/v1/namespaces/shop/configmaps?resourceVersion=1&resourceVersionMatch=Exact';
          await until(
            'the first revisions are compacted',
            async () => (await kubectl('get', `--raw=${compactedUrl}`)).join('').includes('too old'),
            CONVERGE_TIMEOUT_MS,
          );
          await record('delete', 'namespace', 'shop');
          await record('get', 'namespaces', '-o=name');
          return [...output, `different states: ${new Set(await server.hashes()).size}`];
        } finally {
          await controlPlane.stop();
        }
      },
    };
  },
};

/** Starts the API server, and by default also the controllers and the scheduler. */
export async function startControlPlane(
  binDir: string,
  endpoints: readonly string[],
  directory: string,
  { hasControllers = true } = {},
) {
  const [port, controllers, scheduler] = await freePorts(3);
  const path = (name: string) => join(directory, name);
  const key = path('accounts.key');
  const { status, stderr } = spawnSync('openssl', ['genrsa', '-out', key, '2048'], { encoding: 'utf8' });
  if (status !== 0) throw new Error(`openssl failed to generate a key: ${stderr}`);
  writeFileSync(path('tokens.csv'), 'compat,admin,1,"system:masters"\n');
  const namedSection = (kind: string, fields: object) => ({ [`${kind}s`]: [{ name: 'compat', ...fields }] });
  const address = { server: `https://127.0.0.1:${port}`, 'insecure-skip-tls-verify': true };
  const config = path('config');
  writeFileSync(
    config,
    JSON.stringify({
      apiVersion: 'v1',
      kind: 'Config',
      ...namedSection('cluster', { cluster: address }),
      ...namedSection('user', { user: { token: 'compat' } }),
      ...namedSection('context', { context: { cluster: 'compat', user: 'compat' } }),
      'current-context': 'compat',
    }),
  );
  const daemon = (name: string, securePort: number | undefined, flags: readonly string[]) =>
    new Daemon(
      join(binDir, name),
      ['--bind-address=127.0.0.1', `--secure-port=${securePort}`, `--cert-dir=${path(name)}`, ...flags],
      { log: path(`${name}.log`) },
    );
  const daemons = [
    daemon('kube-apiserver', port, [
      `--etcd-servers=${endpoints.map(endpoint => `http://${endpoint}`).join(',')}`,
      '--etcd-compaction-interval=5s',
      '--event-ttl=5s',
      '--endpoint-reconciler-type=none',
      '--service-cluster-ip-range=10.0.0.0/24',
      '--service-account-issuer=https://compat',
      `--service-account-key-file=${key}`,
      `--service-account-signing-key-file=${key}`,
      `--token-auth-file=${path('tokens.csv')}`,
      '--authorization-mode=RBAC',
    ]),
  ];
  if (hasControllers)
    daemons.push(
      daemon('kube-controller-manager', controllers, [`--kubeconfig=${config}`]),
      daemon('kube-scheduler', scheduler, [`--kubeconfig=${config}`]),
    );
  /** Runs kubectl, and resolves with its output lines, including error output. */
  const kubectl = (...args: string[]) => {
    const command = ['-c', '"$0" "$@" 2>&1', join(binDir, 'kubectl'), `--kubeconfig=${config}`, ...args];
    return runForLines('/bin/sh', command, { timeout: KUBECTL_TIMEOUT_MS, mayFail: true });
  };
  const stop = async () => {
    for (const component of daemons.toReversed()) await component.stop();
  };
  try {
    for (const component of daemons) {
      await component.start();
      const isReady = async () => (await kubectl('get', '--raw=/readyz')).join() === 'ok';
      await until('the API server is ready', isReady, CONVERGE_TIMEOUT_MS);
    }
  } catch (error) {
    await stop();
    throw error;
  }
  return { kubectl, kubeconfig: config, stop };
}
