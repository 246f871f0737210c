import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { restore } from '../../../server/disk/restore.ts';
import { snapshotPath } from '../../../server/disk/snapshot-files.ts';
import type { RunningNode } from '../../../server/node/options.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import type { Reply } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { startNode } from '../../shared/nodes.ts';
import { runInProcess } from '../../shared/program.ts';
import { simulated } from '../../shared/simulated.ts';
import { allowWarnings } from '../../shared/warnings.ts';
import { IDS, ServedCluster, type ServeOptions } from './served-cluster.ts';

/** Every subset of the nodes but the empty one. */
const SUBSETS = [1, 2, 3, 4, 5, 6, 7].map(bits => IDS.filter((_, index) => bits & (1 << index)));

/** The bootstrap flag that the nodes get at every start, including restarts. */
type Flags = '--nodes' | 'none' | '--join' | '--discovery';

/** Three nodes that get the same flags at every start. */
class Deployment extends ServedCluster {
  flags: Flags = '--nodes';
  registry: RunningNode | undefined;

  async startNodes(...ids: string[]): Promise<void> {
    await Promise.all(ids.map(id => this.serve(id, this.#optionsOf(id))));
  }

  #optionsOf(id: string): ServeOptions {
    if (this.flags === '--nodes') return { nodes: this.members() };
    if (this.flags === '--join') return id === 'n1' ? { nodes: this.members(['n1']) } : { join: 'n1' };
    return this.flags === '--discovery' ? { discovery: this.registry?.address ?? '' } : {};
  }

  wipe(...ids: string[]): void {
    for (const id of ids) this.node(id).wipe();
  }

  init(id: string): Promise<Reply> {
    const nodes = Object.fromEntries(this.members().map(node => [node.id, node.address]));
    return this.request(id, { op: 'init', nodes });
  }

  async startAll(flags: Flags): Promise<void> {
    this.flags = flags;
    await this.startNodes(...IDS);
    if (flags === 'none') expect(await this.init('n1')).to.include({ ok: true });
    await this.waitForVoters(...IDS);
  }
}

/** The ways of forming a cluster. */
const BOOTSTRAP_METHODS: Readonly<Record<string, (deployment: Deployment) => Promise<void>>> = {
  '--nodes': deployment => deployment.startAll('--nodes'),
  init: deployment => deployment.startAll('none'),
  '--join': deployment => deployment.startAll('--join'),
  async discovery(deployment) {
    const registry = { id: 'registry', address: await freeAddress() };
    const options = { id: registry.id, nodes: [registry], data: deployment.path('registry') };
    deployment.registry = await startNode(8, { ...options, listen: parseAddress(registry.address) });
    await deployment.startAll('--discovery');
  },
  async restore(deployment) {
    await deployment.startAll('--nodes');
    const { index, term } = await deployment.request('n1', { op: 'snapshot' });
    await deployment.stop(...IDS);
    const backup = deployment.path('backup');
    cpSync(snapshotPath(join(deployment.node('n1').directory, 'snapshots'), { index, term }), backup);
    deployment.wipe(...IDS);
    for (const id of IDS)
      await restore({ backup, id, data: deployment.node(id).directory, nodes: deployment.members() });
    await deployment.startAll('--nodes');
  },
  async recover(deployment) {
    await deployment.startAll('--join');
    await deployment.stop(...IDS);
    const { status, err } = await runInProcess([
      'recover',
      '--data',
      deployment.node('n1').directory,
      '--survivor',
      '--yes',
    ]);
    expect(status, err).to.equal(0);
    deployment.wipe('n2', 'n3');
    await deployment.startAll('--join');
  },
};

for (const [method, form] of Object.entries(BOOTSTRAP_METHODS)) {
  long.describe(
    `wiped disks in a cluster formed by ${method}`,
    simulated(() => {
      allowWarnings('refused');
      let deployment: Deployment;
      let origin: string;
      const stored = (id: string): Promise<Reply> =>
        deployment.request(id, { op: 'get', key: '/lock', read: 'stale' });

      before(async () => {
        deployment = new Deployment();
        await deployment.reserveAddresses();
        await form(deployment);
        await deployment.request('n1', { op: 'set', key: '/lock', value: 'A' });
        for (const id of IDS) await deployment.request(id, { op: 'get', key: '/lock' });
        ({ origin } = await deployment.status('n1'));
        await deployment.stop(...IDS);
        for (const id of IDS)
          cpSync(deployment.node(id).directory, deployment.path(`formed-${id}`), { recursive: true });
      });
      beforeEach(() => {
        deployment.wipe(...IDS);
        for (const id of IDS)
          cpSync(deployment.path(`formed-${id}`), deployment.node(id).directory, { recursive: true });
      });
      afterEach(() => deployment.stop(...IDS));
      after(async () => {
        await deployment.registry?.close();
        await deployment.close();
      });

      async function expectOneCluster(wiped: readonly string[], survivors: readonly string[]): Promise<void> {
        for (const id of wiped) {
          await deployment.waitUntilLost(id);
          expect((await stored(id)).error?.code).to.equal('NOT_INITIALISED');
          expect(await deployment.init(id)).to.include({ ok: false });
        }
        for (const id of survivors) {
          await eventually(`${id} has the data`, async () => (await stored(id)).value === 'A');
          expect(await deployment.status(id)).to.include({ origin });
        }
        if (survivors.length < 2) return;
        await deployment.leader(...survivors);
        const write = { op: 'set', key: '/other', value: '1' };
        expect(await deployment.request(survivors[0] ?? '', write)).to.include({ ok: true });
      }

      for (const wiped of SUBSETS) {
        const survivors = IDS.filter(id => !wiped.includes(id));
        const hasSoleFounder = method === '--join' || method === 'recover';

        if (survivors.length === 0) {
          it('with all disks wiped, the nodes wait or form a single new cluster with a new origin id', async () => {
            deployment.wipe(...wiped);
            await deployment.startNodes(...wiped);
            const shouldWait = method === 'init' || method === 'discovery';
            if (!shouldWait) await deployment.waitForVoters(...IDS);
            const origins = new Set(
              await Promise.all(IDS.map(async id => (await deployment.status(id)).origin)),
            );
            expect(origins).to.have.lengthOf(1).and.not.to.include(origin);
            expect(origins.has(undefined)).to.equal(shouldWait);
          });
          continue;
        }

        it(`${wiped.join(' and ')} wiped while the others run: no second cluster serves`, async () => {
          deployment.wipe(...wiped);
          await deployment.startNodes(...survivors);
          for (const id of wiped) {
            await deployment.startNodes(id);
            await deployment.waitUntilLost(id);
          }
          await expectOneCluster(wiped, survivors);
        });

        // This case looks exactly like a deliberate new start, with one node left over from the earlier cluster.
        const formsSecondCluster = hasSoleFounder && wiped.includes('n1') && wiped.length === 2;
        const outcome = formsSecondCluster
          ? 'the second cluster reports the first'
          : 'no second cluster serves';
        it(`${wiped.join(' and ')} wiped while the others are down: ${outcome}`, async () => {
          deployment.wipe(...wiped);
          await deployment.startNodes(...wiped);
          if (hasSoleFounder && wiped.includes('n1')) await deployment.waitForVoters(...wiped);
          await deployment.startNodes(...survivors);
          if (!formsSecondCluster) return expectOneCluster(wiped, survivors);
          const [survivor = ''] = survivors;
          await eventually(`n1 names ${survivor}`, async () =>
            (await deployment.status('n1')).notice?.includes(
              `${survivor} at ${deployment.node(survivor).address} runs another cluster`,
            ),
          );
          expect(await deployment.status(survivor)).to.include({ origin, leader: null });
          expect((await stored(survivor)).value).to.equal('A');
        });
      }
    }),
  );
}
