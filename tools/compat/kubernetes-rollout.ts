import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../lab/cluster/poll.ts';
import { type Judge, runForLines } from './compat-case.ts';
import { findKubernetes, RAFTLINE_MANIFEST, startControlPlane } from './kubernetes.ts';
import { startRaftlineServer } from './servers.ts';

const NEW_IMAGE = 'raftline:next';
/** How long a rollout must stand still to count as held. It is less than the manifest's `minReadySeconds`. */
const HOLD_MS = 10_000;
const STEP_TIMEOUT_MS = 90_000;
const UPGRADE_TIMEOUT_MS = 300_000;
const LONG_AGO = new Date('2020-01-01');

type Kubectl = (...args: string[]) => Promise<string[]>;

/** Runs the upgrade steps of the example manifest. There is no kubelet, so this case decides when a pod is ready. */
export const kubernetesRollout: Judge = {
  name: 'k8s-rollout',
  description: 'the upgrade steps of the example manifest, under the StatefulSet controller',
  async judge(_options, directory) {
    const binDir = findKubernetes();
    const server = await startRaftlineServer(directory, {});
    try {
      const { kubectl, kubeconfig, stop } = await startControlPlane(binDir, server.endpoints, directory);
      const env = { PATH: `${binDir}:${process.env.PATH}`, KUBECONFIG: kubeconfig };
      const upgrade = () =>
        runForLines('/bin/sh', ['-ec', upgradeSteps()], { env, timeout: UPGRADE_TIMEOUT_MS });
      const failures = await upgradeWithPodDown(kubectl, upgrade).finally(stop);
      return { summary: `${failures.length} of 3 pods were replaced too early`, failures };
    } finally {
      await server.stop();
    }
  },
};

function upgradeSteps(): string {
  const [section = ''] = /# To upgrade.*?# To add nodes/s.exec(readFileSync(RAFTLINE_MANIFEST, 'utf8')) ?? [];
  const commands = [...section.matchAll(/^# {3}(.*)$/gm)].map(([, command]) => command);
  return commands.join('\n').replace('IMAGE', NEW_IMAGE);
}

async function upgradeWithPodDown(kubectl: Kubectl, upgrade: () => Promise<unknown>): Promise<string[]> {
  await kubectl('apply', `--filename=${RAFTLINE_MANIFEST}`);
  for (const pod of [0, 1, 2]) await waitForImage(kubectl, pod, 'raftline');
  for (const pod of [1, 2]) await markReady(kubectl, pod, LONG_AGO);
  const [failures] = await Promise.all([followRollout(kubectl), upgrade()]);
  return failures;
}

/** The first pod to be replaced must wait for one that is down, and each later one for a pod that has only just started. */
async function followRollout(kubectl: Kubectl): Promise<string[]> {
  const failures: string[] = [];
  let unavailablePod = 0;
  for (const pod of [2, 1, 0]) {
    await sleep(HOLD_MS);
    if ((await imageOf(kubectl, pod)) !== 'raftline')
      failures.push(`raftline-${pod} was replaced while raftline-${unavailablePod} was not available`);
    await markReady(kubectl, unavailablePod, LONG_AGO);
    await waitForImage(kubectl, pod, NEW_IMAGE);
    await markReady(kubectl, pod, new Date());
    unavailablePod = pod;
  }
  return failures;
}

async function imageOf(kubectl: Kubectl, pod: number): Promise<string> {
  return (await kubectl('get', `pod/raftline-${pod}`, '-o=jsonpath={.spec.containers[0].image}')).join();
}

async function waitForImage(kubectl: Kubectl, pod: number, image: string): Promise<void> {
  const hasImage = async () => (await imageOf(kubectl, pod)) === image;
  await until(`raftline-${pod} has the image ${image}`, hasImage, STEP_TIMEOUT_MS);
}

async function markReady(kubectl: Kubectl, pod: number, since: Date): Promise<void> {
  const status = {
    phase: 'Running',
    conditions: [{ type: 'Ready', status: 'True', lastTransitionTime: since }],
  };
  await kubectl(
    'patch',
    `pod/raftline-${pod}`,
    '--subresource=status',
    `--patch=${JSON.stringify({ status })}`,
  );
}
