import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { formCluster } from '../../../cli/cluster/discovery.ts';
import { joinCluster } from '../../../cli/cluster/join.ts';
import { restore } from '../../../src/disk/restore.ts';
import { snapshotPath } from '../../../src/disk/snapshot-files.ts';
import { BOOTSTRAP_DELAY_MS, type RunningNode } from '../../../src/node/options.ts';
import { type NodeAddress, parseAddress } from '../../../src/wire/address.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { LineClient, type Reply } from '../../../tools/shared/line-client.ts';
import { eventually, retryUntilFinal } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { startNode } from '../../shared/nodes.ts';
import { runInProcess } from '../../shared/program.ts';
import { allowWarnings } from '../../shared/warnings.ts';

const IDS = ['n1', 'n2', 'n3'];
/** Every subset of the nodes but the empty one. */
const SUBSETS = [1, 2, 3, 4, 5, 6, 7].map(bits => IDS.filter((_, index) => bits & (1 << index)));

/** The bootstrap flag that the nodes get at every start, including restarts. */
type Flags = '--nodes' | 'none' | '--join' | '--discovery';

/** Three nodes in this process, which start as `serve` starts them. */
class Deployment {
  readonly root = mkdtempSync(join(tmpdir(), 'raftline-test-'));
  readonly nodes: NodeAddress[] = [];
  flags: Flags = '--nodes';
  registry: RunningNode | undefined;
  readonly #running = new Map<string, () => Promise<void>>();

  readonly request = (id: string, request: object): Promise<Reply> =>
    LineClient.request(this.node(id).address, request);

  node(id: string): NodeAddress {
    return this.nodes[IDS.indexOf(id)] as NodeAddress;
  }

  directory(id: string): string {
    return join(this.root, 'data', id);
  }

  status(id: string): Promise<Reply> {
    return this.request(id, { op: 'status' });
  }

  async start(...ids: string[]): Promise<void> {
    await Promise.all(ids.map(id => this.#start(id)));
  }

  async #start(id: string): Promise<void> {
    const self = this.node(id);
    const data = this.directory(id);
    const isFounder = this.flags === '--join' && id === 'n1';
    const nodes = this.flags === '--nodes' ? this.nodes : isFounder ? [self] : undefined;
    const listen = parseAddress(self.address);
    const node = await startNode(8, {
      id,
      listen,
      data,
      bootstrapDelayMs: BOOTSTRAP_DELAY_MS,
      ...(nodes && { nodes }),
    });
    const stop = new AbortController();
    const commonOptions = { self, log: () => {}, signal: stop.signal };
    const { cluster } = await this.status(id);
    let entering: Promise<void> | undefined;
    if (this.flags === '--join' && !isFounder)
      entering = joinCluster({ ...commonOptions, cluster, seeds: this.node('n1').address, wantsVote: true });
    if (this.flags === '--discovery') {
      const discovery = { addresses: this.registry?.address ?? '', token: 'test' };
      entering = formCluster({ ...commonOptions, discoveryTarget: discovery, size: IDS.length, data });
    }
    // `serve` would exit if joining were rejected. Keeping the node running is the stricter test.
    const entered = entering?.catch(() => {});
    this.#running.set(id, async () => {
      stop.abort();
      await Promise.all([entered, node.close()]);
    });
  }

  async stop(...ids: string[]): Promise<void> {
    await Promise.all(ids.map(id => this.#running.get(id)?.()));
    for (const id of ids) this.#running.delete(id);
  }

  wipe(...ids: string[]): void {
    for (const id of ids) rmSync(this.directory(id), { recursive: true, force: true });
  }

  init(id: string): Promise<Reply> {
    const nodes = Object.fromEntries(this.nodes.map(node => [node.id, node.address]));
    return this.request(id, { op: 'init', nodes });
  }

  async waitForVoters(...ids: string[]): Promise<void> {
    await eventually(`${ids.join(', ')} are voters with a leader`, async () => {
      const statuses = await Promise.all(ids.map(id => this.status(id)));
      const isVoter = ({ role }: { role: string }): boolean => role === 'voter';
      return statuses.every(
        ({ members, leader, origin, commit, log }) =>
          leader !== null &&
          origin !== undefined &&
          commit === log.last &&
          members.filter(isVoter).length === ids.length,
      );
    });
  }

  async startAll(flags: Flags): Promise<void> {
    this.flags = flags;
    await this.start(...IDS);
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
    const options = { id: registry.id, nodes: [registry], data: join(deployment.root, 'registry') };
    deployment.registry = await startNode(8, { ...options, listen: parseAddress(registry.address) });
    await deployment.startAll('--discovery');
  },
  async restore(deployment) {
    await deployment.startAll('--nodes');
    const { index, term } = await deployment.request('n1', { op: 'snapshot' });
    await deployment.stop(...IDS);
    const backup = join(deployment.root, 'backup');
    cpSync(snapshotPath(join(deployment.directory('n1'), 'snapshots'), { index, term }), backup);
    deployment.wipe(...IDS);
    for (const id of IDS)
      await restore({ backup, id, data: deployment.directory(id), nodes: deployment.nodes });
    await deployment.startAll('--nodes');
  },
  async recover(deployment) {
    await deployment.startAll('--join');
    await deployment.stop(...IDS);
    const { status, err } = await runInProcess([
      'recover',
      '--data',
      deployment.directory('n1'),
      '--survivor',
      '--yes',
    ]);
    expect(status, err).to.equal(0);
    deployment.wipe('n2', 'n3');
    await deployment.startAll('--join');
  },
};

for (const [method, form] of Object.entries(BOOTSTRAP_METHODS)) {
  long.describe(`wiped disks in a cluster formed by ${method}`, function () {
    this.timeout(120_000);
    allowWarnings('refused');
    let deployment: Deployment;
    let origin: string;
    const stored = (id: string): Promise<Reply> =>
      deployment.request(id, { op: 'get', key: '/lock', read: 'stale' });
    const waitUntilStopped = (id: string): Promise<void> =>
      eventually(
        `${id} knows that it lost its data`,
        async () => (await deployment.status(id)).lost === true,
      );

    before(async () => {
      deployment = new Deployment();
      for (const id of IDS) deployment.nodes.push({ id, address: await freeAddress() });
      await form(deployment);
      await retryUntilFinal(deployment.request, 'n1', { op: 'set', key: '/lock', value: 'A' });
      for (const id of IDS) await retryUntilFinal(deployment.request, id, { op: 'get', key: '/lock' });
      ({ origin } = await deployment.status('n1'));
      await deployment.stop(...IDS);
      cpSync(join(deployment.root, 'data'), join(deployment.root, 'formed'), { recursive: true });
    });
    beforeEach(() => {
      deployment.wipe(...IDS);
      cpSync(join(deployment.root, 'formed'), join(deployment.root, 'data'), { recursive: true });
    });
    afterEach(() => deployment.stop(...IDS));
    after(async () => {
      await deployment.registry?.close();
      rmSync(deployment.root, { recursive: true, force: true });
    });

    async function expectOneCluster(wiped: readonly string[], survivors: readonly string[]): Promise<void> {
      for (const id of wiped) {
        await waitUntilStopped(id);
        expect((await stored(id)).error?.code).to.equal('NOT_INITIALISED');
        expect(await deployment.init(id)).to.include({ ok: false });
      }
      for (const id of survivors) {
        await eventually(`${id} has the data`, async () => (await stored(id)).value === 'A');
        expect(await deployment.status(id)).to.include({ origin });
      }
      if (survivors.length < 2) return;
      const write = { op: 'set', key: '/other', value: '1' };
      expect(await retryUntilFinal(deployment.request, survivors[0] ?? '', write)).to.include({ ok: true });
    }

    for (const wiped of SUBSETS) {
      const survivors = IDS.filter(id => !wiped.includes(id));
      const hasSoleFounder = method === '--join' || method === 'recover';

      if (survivors.length === 0) {
        it('with all disks wiped, the nodes wait or form a single new cluster with a new origin id', async () => {
          deployment.wipe(...wiped);
          await deployment.start(...wiped);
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
        await deployment.start(...survivors);
        for (const id of wiped) {
          await deployment.start(id);
          await waitUntilStopped(id);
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
        await deployment.start(...wiped);
        if (hasSoleFounder && wiped.includes('n1')) await deployment.waitForVoters(...wiped);
        await deployment.start(...survivors);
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
  });
}
