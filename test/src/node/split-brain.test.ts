import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { LineClient, type Reply } from '../../../tools/shared/line-client.ts';
import { eventually, retryUntilFinal } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { Program, raftline } from '../../shared/program.ts';

const IDS = ['n1', 'n2', 'n3'] as const;

describe('an initial member that loses its disk, on real processes', function () {
  this.timeout(180_000);
  let root: string;
  let extraFlags: readonly string[];
  const addresses = new Map<string, string>();
  const running = new Map<string, Program>();
  const addressOf = (id: string): string => addresses.get(id) ?? '';
  const sendRequest = (id: string, request: object): Promise<Reply> =>
    LineClient.request(addressOf(id), request);
  const statusOf = (id: string): Promise<Reply> => sendRequest(id, { op: 'status' });
  const lock = (id: string, value: string): Promise<Reply> =>
    retryUntilFinal(sendRequest, id, { op: 'set', key: '/lock', value });
  const holderAt = async (id: string): Promise<unknown> =>
    (await retryUntilFinal(sendRequest, id, { op: 'get', key: '/lock' })).value;

  function defaultFlags(id: string): string[] {
    return id === 'n1' ? ['--nodes', `n1=${addressOf('n1')}`] : ['--join', addressOf('n1')];
  }

  async function start(id: string, flags = defaultFlags(id), directory = id): Promise<Program> {
    const args = ['serve', '--id', id, '--listen', addressOf(id), '--data', join(root, directory)];
    const program = new Program([...args, '--stop-with-stdin', ...flags, ...extraFlags]);
    running.set(id, program);
    await eventually(
      `${id} listens or exits`,
      () => /listens on/.test(program.output) || program.child.exitCode !== null,
    );
    expect(program.output, program.errors).to.match(/listens on/);
    return program;
  }

  async function kill(...ids: string[]): Promise<void> {
    await Promise.all(ids.map(id => running.get(id)?.end()));
  }

  async function wipe(id: string): Promise<void> {
    await kill(id);
    rmSync(join(root, id), { recursive: true });
  }

  const waitForVoters = (ids: readonly string[]): Promise<void> =>
    eventually(`${ids.join(', ')} are the voters`, async () => {
      const statuses = await Promise.all(ids.map(statusOf));
      return statuses.every(
        ({ members, commit, log }) =>
          commit === log.last &&
          members.filter(({ role }: { role: string }) => role === 'voter').length === ids.length,
      );
    });
  const waitUntilFenced = (id: string): Promise<void> =>
    eventually(`${id} stops serving`, async () => (await statusOf(id)).lost === true);

  async function formCluster(flags: readonly string[] = []): Promise<void> {
    extraFlags = flags;
    for (const id of IDS) await start(id);
    await waitForVoters(IDS);
    await lock('n1', 'A');
    await Promise.all(IDS.map(holderAt));
  }

  /** Lets n1 bootstrap a second cluster while no member of the first is running. */
  async function splitBrain(): Promise<Program> {
    await kill('n2', 'n3');
    await wipe('n1');
    const program = await start('n1');
    expect(await lock('n1', 'B')).to.include({ ok: true });
    return program;
  }

  beforeEach(async () => {
    root = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    for (const id of IDS) addresses.set(id, await freeAddress());
  });
  afterEach(async () => {
    await kill(...IDS);
    rmSync(root, { recursive: true, force: true });
  });

  it('an initial member has a cluster id as soon as it logs that it is listening', async () => {
    extraFlags = [];
    await start('n1');
    expect((await statusOf('n1')).cluster).to.be.a('string');
  });

  for (const transport of ['lines', 'grpc']) {
    long.it(
      `the members fence a node that lost its disk, and it rejoins as its status advises (${transport})`,
      async () => {
        await formCluster(['--transport', transport]);
        await wipe('n1');
        await start('n1');
        await waitUntilFenced('n1');
        expect((await sendRequest('n1', { op: 'set', key: '/lock', value: 'B' })).error?.code).to.equal(
          'NOT_INITIALISED',
        );
        const { status, out } = await raftline(['status', '--address', addressOf('n1')]);
        expect(status).to.equal(1);
        expect(out)
          .to.match(/remove-node n1/)
          .and.to.match(/--join/);

        expect(await retryUntilFinal(sendRequest, 'n2', { op: 'remove-node', node: 'n1' })).to.include({
          ok: true,
        });
        await kill('n1');
        await start('n1', ['--join', addressOf('n2')], 'n1-new');
        await waitForVoters(IDS);
        expect(await holderAt('n1')).to.equal('A');
      },
    );
  }

  long.it(
    'a second cluster stops permanently at first contact with the original, and keeps its files',
    async () => {
      await formCluster();
      const founder = await splitBrain();
      const watcher = await LineClient.connect(addressOf('n1'));
      watcher.send({ op: 'watch', key: '/lock' });
      await watcher.readLine(20_000);
      const segments = readdirSync(join(root, 'n1', 'log'));
      // With their usual flags, the members ask the second cluster whether they still belong to it.
      await Promise.all([start('n2'), start('n3')]);
      await waitUntilFenced('n1');
      await eventually(
        'the watch is cancelled',
        async () => 'closed' in JSON.parse(await watcher.readLine(20_000)),
      );
      await watcher.close();
      await eventually('n1 logs what to do', () =>
        /n1 has stopped serving.*remove-node n1/.test(founder.errors),
      );
      expect(await holderAt('n2')).to.equal('A');

      await kill(...IDS);
      await start('n1');
      expect((await statusOf('n1')).notice).to.match(/^n1 has stopped serving/);
      const init = { op: 'init', nodes: { n1: addressOf('n1') }, force: true };
      for (const request of [{ op: 'get', key: '/lock', read: 'stale' }, init])
        expect(await sendRequest('n1', request)).to.include({ ok: false });
      expect(readdirSync(join(root, 'n1', 'log'))).to.deep.equal(segments);

      // The operator keeps the second cluster with `recover`. After that, the first cluster cannot fence n1 again.
      await kill('n1');
      const recovered = await raftline(['recover', '--data', join(root, 'n1'), '--survivor', '--yes']);
      expect(recovered.status, recovered.err).to.equal(0);
      await start('n1');
      await Promise.all([start('n2', []), start('n3', [])]);
      expect(await holderAt('n2')).to.equal('A');
      await eventually('n1 reports the first cluster', async () =>
        /n2 at \S+ runs another cluster/.test((await statusOf('n1')).notice),
      );
      expect(await holderAt('n1')).to.equal('B');
    },
  );

  long.it('only a peer that knows the secret can fence a node', async () => {
    const secretFlags = (letter: string): string[] => {
      const file = join(root, `secret-${letter}`);
      writeFileSync(file, letter.repeat(32), { mode: 0o600 });
      return ['--secret-file', file];
    };
    await formCluster(secretFlags('a'));
    extraFlags = secretFlags('b');
    await splitBrain();
    extraFlags = secretFlags('a');
    await Promise.all([start('n2', []), start('n3', [])]);
    expect(await holderAt('n2')).to.equal('A');
    await eventually('n1 rejects n2', async () => /different secrets/.test((await statusOf('n2')).notice));
    expect(await holderAt('n1')).to.equal('B');

    await kill('n1');
    await start('n1');
    await waitUntilFenced('n1');
  });

  long.it(
    'an initial member that started a second cluster recovers when its original disk is restored',
    async () => {
      await formCluster();
      await kill(...IDS);
      await start('n1', defaultFlags('n1'), 'not-mounted');
      await lock('n1', 'B');
      await start('n2');
      await waitUntilFenced('n1');
      await kill('n1');
      await start('n1');
      expect(await holderAt('n1')).to.equal('A');
    },
  );
});
