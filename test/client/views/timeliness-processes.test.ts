import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { connect } from '../../../client/client.ts';
import { Verdicts } from '../../../tools/chaos/verdicts.ts';
import { World } from '../../../tools/chaos/world.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { Program } from '../../shared/program.ts';

long.describe('followers of a key at a real node whose disk is full', () => {
  let directory: string;
  let world: World;

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'raftline-timeliness-'));
    const flags = ['--transport', 'grpc'];
    world = await World.start({ stage: 8, nodes: 3, directory, verdicts: new Verdicts(), flags });
  });
  after(async () => {
    await world.stop(true);
    rmSync(directory, { recursive: true, force: true });
  });

  it('a gRPC client and render move to another node, and a gRPC client with one address knows', async () => {
    const leader = await world.cluster.waitForLeader(60_000);
    const broken = world.ids.find(id => id !== leader?.id) ?? '';
    const addresses = [broken, ...world.ids.filter(id => id !== broken)].map(id => world.node(id).address);
    const overGrpc = addresses.map(address => `grpc://${address}`);
    const writer = connect(addresses.slice(1), { timeout: 60_000 });
    const clients = [connect(overGrpc, { shuffle: false }), connect(overGrpc.slice(0, 1))] as const;
    const file = join(directory, 'app.json');
    const rendered = () => (existsSync(file) ? readFileSync(file, 'utf8') : '');
    await writer.set('/app/flag', 'old');
    const render = new Program(['render', '/app/', '--watch', '--out', file, '--address', addresses.join()]);
    try {
      const [moving, staying] = [clients[0].cached('/app/'), clients[1].cached('/app/')];
      await eventually('all have loaded', () => moving.isCurrent && staying.isCurrent && rendered() !== '');
      await world.disks.setFaults(broken, { full: true });
      for (let count = 0; count < 200; count += 1) await writer.set('/other', String(count));
      await writer.set('/app/flag', 'new');
      await eventually('the cache has the change', () => moving.get('/app/flag') === 'new');
      await eventually('the file has the change', () => rendered().includes('new'));
      await eventually('the cache with one address is not current', () => !staying.isCurrent);
      expect(staying.get('/app/flag')).to.equal('old');
      await world.disks.setFaults(broken, {});
      await eventually('it has caught up', () => staying.isCurrent && staying.get('/app/flag') === 'new');
    } finally {
      await Promise.all([render.end(), writer.close(), ...clients.map(client => client.close())]);
    }
  });
});
