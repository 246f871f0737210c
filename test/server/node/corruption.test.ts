import { chownSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { runInProcess } from '../../shared/program.ts';
import { simulated } from '../../shared/simulated.ts';
import { skip } from '../../shared/skip.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import type { TestNode } from '../../shared/test-node.ts';
import { contents, segments } from '../disk/journal-helpers.ts';
import { ServedCluster } from './served-cluster.ts';

/** Zeroes a stopped node's log from key `/kept/<from>` up to `/kept/<to>`, and returns the expected error text. */
function corruptEntries(data: string, from: number, to: number): string {
  const [segment = ''] = segments(data);
  const bytes = readFileSync(segment);
  const start = bytes.lastIndexOf('\n', bytes.indexOf(`"/kept/${from}"`)) + 1;
  bytes.fill(0, start, bytes.indexOf(`"/kept/${to}"`));
  writeFileSync(segment, bytes);
  return `${segment} is corrupt at byte ${start}`;
}

/** The error with which a node refuses to start. */
const rejectionOf = (node: TestNode) =>
  node.start().then(
    () => 'none',
    (error: Error) => error.message,
  );

/** Sets the keys `/kept/1` to `/kept/20`. */
async function fill(cluster: TestCluster): Promise<void> {
  const client = cluster.client();
  for (let number = 1; number <= 20; number += 1) await client.set(`/kept/${number}`, `of ${number}`);
  await client.close();
}

/** A cluster of one node has no other copy of its data. */
describe(
  'a single node with a corrupt disk',
  simulated(() => {
    let data: string;
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const recover = (...flags: string[]) => runInProcess(['recover', '--data', data, '--survivor', ...flags]);

    beforeEach(async () => {
      data = cluster.node('n1').directory;
      writeFileSync(join(data, 'lock'), ''); // a real node leaves this file, and a simulated one takes no lock
      await fill(cluster);
      cluster.node('n1').kill();
    });

    const start = () => cluster.node('n1').start();
    const rejection = () => rejectionOf(cluster.node('n1'));

    slow.it('raftline recover --yes keeps all entries before the corrupt part of the log', async () => {
      const position = corruptEntries(data, 12, 15);
      const before = contents(data);
      expect(await rejection())
        .to.include(position)
        .and.to.include('raftline recover shows what can be recovered here');
      const log = await runInProcess(['log', '--data', data]);
      expect(log.status).to.equal(1);
      expect(log.out, 'the entries after the hole').to.include('"/kept/11"').and.to.include('"/kept/20"');
      const { status, out } = await recover();
      expect(status).to.equal(0);
      expect(out)
        .to.include(position)
        .and.to.match(/intact up to entry \d+\. The entries after that, up to \d+, are lost/);
      expect(out, 'the log has commit indexes after the hole').to.include('acknowledged writes are lost');
      expect(out).to.include('Nothing was changed');
      expect(contents(data)).to.deep.equal(before);

      const done = await recover('--yes');
      expect(done, done.err).to.include({ status: 0, err: '' });
      expect(done.out).to.include('n1 is the only member').and.to.include('.ndjson.damaged');
      await start();
      await cluster.leader('n1');
      expect((await cluster.request('n1', { op: 'get', key: '/kept/11' })).value).to.equal('of 11');
      expect((await cluster.request('n1', { op: 'get', key: '/kept/12' })).value).to.equal(null);
      const { mod } = await cluster.request('n1', { op: 'set', key: '/kept/12', value: 'again' });
      expect(mod, 'no revision is used twice').to.be.above(1_000_000_000_000);
      await cluster.node('n1').stop();
      await start();
      await cluster.leader('n1');
      expect((await cluster.request('n1', { op: 'get', key: '/kept/12' })).value).to.equal('again');
    });

    long.it('raftline recover replaces a lost or corrupt vote file of a single node', async () => {
      rmSync(join(data, 'vote.ndjson'));
      expect(await rejection()).to.include('and with it the vote of this node');
      expect((await recover()).out)
        .to.include('vote.ndjson is corrupt')
        .and.not.to.include('lost');
      expect(await recover('--yes')).to.include({ status: 0, err: '' });
      await start();
      await cluster.leader('n1');
      expect((await cluster.request('n1', { op: 'get', key: '/kept/20' })).value).to.equal('of 20');
    });

    long.it('raftline recover rebuilds node.json of a single node from its log', async () => {
      writeFileSync(join(data, 'node.json'), 'not a record\n');
      expect(await rejection()).to.include('node.json is corrupt at byte 0');
      expect((await recover()).out)
        .to.include('node.json is corrupt at byte 0')
        .and.to.include('n1 at 127.0.0.1');
      rmSync(join(data, 'node.json'));
      expect((await recover('--id', 'n2')).err).to.include('specify with --id which of n1 this node is');
      expect(await recover('--yes')).to.include({ status: 0, err: '' });
      await start();
      await cluster.leader('n1');
      expect((await cluster.request('n1', { op: 'get', key: '/kept/20' })).value).to.equal('of 20');
    });

    it('raftline recover changes nothing if no entry can be recovered', async () => {
      const [segment = ''] = segments(data);
      writeFileSync(segment, Buffer.concat([Buffer.alloc(40), readFileSync(segment).subarray(40)]));
      const before = contents(data);
      const { status, err } = await recover('--yes');
      expect(status).to.equal(2);
      expect(err).to.include('nothing can be recovered here').and.to.include('another directory');
      expect(contents(data)).to.deep.equal(before);
    });

    long.it('files stay readable by the node’s OS user after root runs raftline recover', async function () {
      if (process.getuid?.() !== 0) skip(this, 'needs root');
      const user = 12_345;
      const files = () =>
        ['', ...(readdirSync(data, { recursive: true }) as string[])].map(name => join(data, name));
      for (const file of files()) chownSync(file, user, user);
      corruptEntries(data, 12, 15);
      for (const flags of [[], ['--yes']]) {
        expect((await recover(...flags)).status).to.equal(0);
        for (const file of files()) expect(statSync(file).uid, file).to.equal(user);
      }
    });
  }),
);

describe(
  'a member with a corrupt disk in a cluster that has a leader',
  simulated(() => {
    const cluster = new ServedCluster();
    afterEach(() => cluster.close());

    long.it('a member with corrupt data can rejoin under its id with an empty data directory', async () => {
      await cluster.bootstrap();
      await fill(cluster);
      const corrupt = cluster.node('n2');
      await eventually('n2 has all keys', async () => (await cluster.status('n2')).keys === 20);
      corrupt.kill();
      const data = corrupt.directory;
      corruptEntries(data, 12, 15);
      const rejection = await rejectionOf(corrupt);
      expect(rejection)
        .to.include('If raftline status shows a leader at the other nodes')
        .and.to.include('remove-node');
      const { status, out } = await runInProcess(['recover', '--data', data, '--survivor']);
      expect(status).to.equal(0);
      expect(out).to.include('If the other nodes have a leader, stop here');

      await cluster.leader('n1', 'n3');
      const { address } = cluster.node('n1');
      const removed = await runInProcess(['remove-node', 'n2', '--address', address]);
      expect(removed, removed.err).to.include({ status: 0 });
      corrupt.wipe();
      await cluster.serve('n2', { join: 'n1' });
      await eventually('n2 is a voter, and has all keys', async () => {
        const { members = [], keys } = await cluster.status('n2');
        const ownMember = members.find(({ id }: { id: string }) => id === 'n2');
        return ownMember?.role === 'voter' && keys === 20;
      });
    });
  }),
);
