import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Client, credentials } from '@grpc/grpc-js';
import { expect } from 'chai';
import { service as healthService } from 'grpc-health-check';
import { poll } from '../../../lab/cluster/poll.ts';
import { STAGES } from '../../../server/stages/stages.ts';
import { AvailabilityMonitor } from '../../../tools/chaos/availability.ts';
import { lastingFaults } from '../../../tools/chaos/faults/lasting.ts';
import { checkFaultIsReported, checkStallsEnd, HEALTH_CHECKS } from '../../../tools/chaos/health.ts';
import { Verdicts } from '../../../tools/chaos/verdicts.ts';
import { World } from '../../../tools/chaos/world.ts';
import { freePort } from '../../../tools/shared/free-ports.ts';
import { full, long } from '../../shared/long.ts';

const stage = STAGES.at(-1)?.number ?? 0;

/** The status that the gRPC health service reports for a service. */
function grpcHealth(client: Client, service: string): Promise<string> {
  const { Check } = healthService;
  if (Check === undefined) throw new Error('the health service has no Check');
  return new Promise((resolve, reject) => {
    client.makeUnaryRequest(
      Check.path,
      Check.requestSerialize,
      Check.responseDeserialize,
      { service },
      (error, reply) => (error === null ? resolve((reply as { status: string }).status) : reject(error)),
    );
  });
}

long.describe('health checks on real processes', function () {
  this.timeout(180_000);
  let directory: string;

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'raftline-health-'));
  });
  afterEach(() => rmSync(directory, { recursive: true, force: true }));

  /** Stalls the disks under a steady load, runs the checks, repairs the disks, and calls `afterRepair`. */
  async function stallFollowers(
    program?: string,
    afterRepair?: (world: World) => Promise<void>,
  ): Promise<Verdicts> {
    const verdicts = new Verdicts();
    const flags = ['--http', '127.0.0.1:0', '--election-timeout', '1000'];
    const world = await World.start({
      stage,
      nodes: 3,
      directory,
      verdicts,
      flags,
      ...(program && { program }),
    });
    const service = new AvailabilityMonitor(() => world.cluster.addresses);
    try {
      expect(await service.waitForRecovery(60_000)).to.not.equal(undefined);
      await world.findLeader();
      const { begin, cause } = lastingFaults['stalled-sync'];
      const repair = await begin(world, { on: world.ids, sparesLeader: true });
      await checkFaultIsReported(world, cause, () => service.msSinceLastWrite);
      await repair?.();
      await afterRepair?.(world);
    } finally {
      service.close();
      await world.stop(true);
    }
    return verdicts;
  }

  it('status, the log, the metrics and /readyz report a stalled fsync and the recovery', async () => {
    const verdicts = await stallFollowers(undefined, async world => {
      await checkStallsEnd(world, 'the stall');
      const isSolved = (line: string) => /solved: the disk of \S+ is stalled/.test(line);
      const isLogged = await poll(() => world.ids.some(id => world.logOf(id).some(isSolved)), 60_000);
      expect(isLogged).to.equal(true);
    });
    expect(verdicts.all.flatMap(({ failures }) => failures)).to.deep.equal([]);
    expect(verdicts.all.map(({ name }) => name)).to.include.members(Object.values(HEALTH_CHECKS));
  });

  full.it('a learner whose snapshot takes long to arrive does not count as stalled', async () => {
    const verdicts = new Verdicts();
    const flags = ['--http', '127.0.0.1:0', '--transport', 'grpc', '--tail-entries', '1'];
    const world = await World.start({
      stage,
      nodes: 3,
      spares: 1,
      directory,
      verdicts,
      flags,
      hasSwitchboard: true,
    });
    const service = new AvailabilityMonitor(() => world.founders.map(id => world.node(id).address));
    try {
      const leader = (await world.cluster.leader()).id;
      for (let index = 0; index < 80; index += 1)
        await world.request(leader, { op: 'set', key: `/${index}`, value: 'v'.repeat(100_000) });
      expect(await world.request(leader, { op: 'snapshot' })).to.include({ ok: true });
      // With one window of 64 KiB per round trip, these 8 MB take at least 12 s.
      world.cluster.delay('n4', 50);
      await world.settleMembers();
      const { begin, cause } = lastingFaults.freeze;
      await begin(world, { on: world.founders.filter(id => id !== leader).slice(0, 1) });
      await checkFaultIsReported(world, cause, () => service.msSinceLastWrite);
    } finally {
      service.close();
      await world.stop(true);
    }
    expect(verdicts.all.flatMap(({ failures }) => failures)).to.deep.equal([]);
    expect(verdicts.all.map(({ name }) => name)).to.include(HEALTH_CHECKS.status);
  });

  it('gRPC and the etcd port report a stalled fsync and the recovery', async () => {
    const grpcAddress = `127.0.0.1:${await freePort()}`;
    const flags = ['--grpc-listen', grpcAddress, '--etcd', '127.0.0.1:0'];
    const world = await World.start({ stage, nodes: 1, directory, verdicts: new Verdicts(), flags });
    const client = new Client(`dns:${grpcAddress}`, credentials.createInsecure(), {
      'grpc.enable_http_proxy': 0,
    });
    const etcd = `http://${world.node('n1').etcdAddress}`;
    const waitForStatus = (status: string) =>
      poll(async () => (await grpcHealth(client, 'raftline.v1.Kv')) === status, 60_000);
    try {
      expect(await waitForStatus('SERVING')).to.equal(true);
      await world.disks.setFaults('n1', { stalled: true });
      await world.request('n1', { op: 'set', key: '/a', value: '1', timeout: 300 });
      expect(await waitForStatus('NOT_SERVING')).to.equal(true);
      expect(await grpcHealth(client, '')).to.equal('SERVING');
      const health = await fetch(`${etcd}/health`);
      expect(health.status).to.equal(503);
      expect(await health.text())
        .to.contain('"health":"false"')
        .and.to.contain('the disk of n1 is stalled');
      const status = await fetch(`${etcd}/v3/maintenance/status`, { method: 'POST', body: '{}' });
      expect(await status.text()).to.match(/"errors":\["the disk of n1 is stalled/);
      await world.disks.setFaults('n1', {});
      expect(await waitForStatus('SERVING')).to.equal(true);
      expect((await fetch(`${etcd}/health`)).status).to.equal(200);
    } finally {
      client.close();
      await world.stop(true);
    }
  });

  full.it('the health checks fail for a mutant without stall detection', async () => {
    const verdicts = await stallFollowers(join(import.meta.dirname, 'silent-program.ts'));
    const failed = verdicts.all.filter(({ failures }) => failures.length > 0).map(({ name }) => name);
    // If the leader is deposed on a busy machine, the metrics and probes correctly report that there is no leader.
    expect(failed).to.include.members([HEALTH_CHECKS.status, HEALTH_CHECKS.log]);
    const status = verdicts.all.find(({ name }) => name === HEALTH_CHECKS.status)?.failures.join() ?? '';
    if (status.includes('All is well'))
      expect(failed).to.include.members([HEALTH_CHECKS.alert, HEALTH_CHECKS.readiness]);
  });
});
