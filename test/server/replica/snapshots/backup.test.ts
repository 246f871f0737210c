import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import split2 from 'split2';
import { currentPlatform } from '../../../../client/connection/platform.ts';
import { REAL_FILE_SYSTEM } from '../../../../server/disk/file-system.ts';
import { loadSnapshot, SnapshotSource } from '../../../../server/disk/snapshot-format.ts';
import { type Client, NATIVE_WATCH_TERMS } from '../../../../server/ports/requests.ts';
import { Scheduler } from '../../../../server/replica/scheduler.ts';
import { sendBackup } from '../../../../server/replica/snapshots/backup.ts';
import { MAX_FEATURE_LEVEL } from '../../../../server/state/command-levels.ts';
import { serializeStore } from '../../../../server/state/image.ts';
import { Store } from '../../../../server/state/store.ts';
import type { Clock } from '../../../../src/ports/clock.ts';
import { NO_CONFIGURATION } from '../../../../src/raft/configuration.ts';
import { parseAddress } from '../../../../src/wire/address.ts';
import { LineClient } from '../../../../tools/shared/line-client.ts';
import { long } from '../../../shared/long.ts';
import { runInProcess } from '../../../shared/program.ts';
import { responderOf } from '../../../shared/responders.ts';
import { OK, rejection, reply, startScriptedServer } from '../../../shared/scripted-server.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe('a backup whose client does not read', () => {
  it('the node waits for a slow client, and frees the backup when the client disconnects', () => {
    let isClosed = false;
    const due: (() => void)[] = [];
    const defer = (run: () => void) => {
      due.push(run);
      return { stop: () => {} };
    };
    const clock: Clock = {
      date: () => 0,
      now: () => 0,
      soon: defer,
      sendSoon: defer,
      after: (_, run) => defer(run),
      every: (_, run) => defer(run),
    };
    const client: Client = {
      watchTerms: NATIVE_WATCH_TERMS,
      isStalled: false,
      push: () => {},
      isFull: true,
      get isClosed() {
        return isClosed;
      },
      setListener: () => {},
    };
    const position = { index: 1, term: 1 };
    const head = { ...position, configuration: NO_CONFIGURATION, base: position };
    const text = new SnapshotSource(head, serializeStore(new Store()));
    sendBackup(
      { text, rev: 0, applied: 1, hash: '' },
      responderOf({ client, deadline: Number.POSITIVE_INFINITY, reply: () => {} }),
      { clock, scheduler: new Scheduler(clock) },
    );
    for (let iteration = 0; iteration < 3; iteration += 1) {
      expect(due).to.have.length(1);
      due.shift()?.();
    }
    isClosed = true;
    due.shift()?.();
    expect(due).to.deep.equal([]);
  });
});

long.describe(
  'backups of a cluster',
  simulated(() => {
    const cluster = TestCluster.forSuite({ stage: 7 });
    let directory: string;
    let leader: string;

    before(async () => {
      directory = cluster.temporaryDirectory;
      leader = await cluster.leader();
      const client = cluster.client();
      const value = `${'x'.repeat(900)}ü\u{1f600}"\\\n`;
      await Promise.all(Array.from({ length: 3_000 }, (_, index) => client.set(`/k/${index}`, value)));
      await client.close();
    });

    it('a backup from any node is consistent at one revision, despite concurrent writes', async () => {
      const client = cluster.client();
      let isDone = false;
      const writeLoop = (async () => {
        for (let index = 0; !isDone; index += 1) await client.set('/both/a', `${index}`);
      })();
      for (const id of cluster.ids) {
        const file = join(directory, `${id}.ndjson`);
        const rev = (await client.set('/acknowledged', id)).mod;
        const result = await runInProcess(['backup', file, '--address', cluster.address(id)]);
        expect(result, result.err).to.include({ status: 0, err: '' });
        const read = loadSnapshot(REAL_FILE_SYSTEM, file);
        if ('fault' in read) throw new Error(read.fault.reason);
        const { state } = read.loaded;
        expect(state.rev).to.be.at.least(rev);
        expect(state.get('/acknowledged')?.value).to.equal(id);
        expect(state.level).to.equal(MAX_FEATURE_LEVEL);
        expect(result.out).to.include(state.hash).and.to.include(`revision ${state.rev}`);
        expect(statSync(file).mode & 0o777).to.equal(0o600);
      }
      isDone = true;
      await writeLoop;
      await client.close();
      expect(readdirSync(directory).filter(name => name.endsWith('.tmp'))).to.deep.equal([]);
    });

    it('a backup is sent as chunks, followed by a reply with the hash of the store', async () => {
      await cluster.waitForEqualState(...cluster.ids);
      const client = await LineClient.connect(cluster.address(leader), { halfOpen: true });
      client.send({ op: 'backup', id: 'b', timeout: 30_000 });
      client.end();
      const lines = (await client.readUntilClosed()).map(line => JSON.parse(line));
      const reply = lines.pop();
      expect(lines.length).to.be.greaterThan(10);
      for (const line of lines) expect(line).to.have.all.keys('chunk');
      const { hash, applied } = await cluster.request(leader, { op: 'hash' });
      expect(reply).to.include({ id: 'b', ok: true, hash });
      expect(reply.applied).to.be.at.most(applied);
      const text = lines.map(({ chunk }) => chunk).join('');
      expect(text.trimEnd().split('\n').length).to.be.greaterThan(3_000);
    });

    it('a node serves writes while a backup client is not reading, and the backup completes afterwards', async () => {
      const slowSocket = currentPlatform().network.connect({ ...parseAddress(cluster.address(leader)) });
      slowSocket.write('{"op":"backup","timeout":30000}\n'); // the reply stays unread for now
      for (let index = 0; index < 20; index += 1) {
        const write = { op: 'set', key: '/meanwhile', value: `${index}` };
        expect(await cluster.request(leader, write)).to.include({ ok: true });
      }
      let last = '';
      for await (const line of slowSocket.pipe(split2()) as AsyncIterable<string>) {
        last = line;
        if (!line.startsWith('{"chunk"')) break;
      }
      expect(JSON.parse(last)).to.include({ ok: true });
    });

    it('backup tries the next address if a node is down, and leaves no file if no node responds', async () => {
      const file = join(directory, 'second.ndjson');
      const result = await runInProcess([
        'backup',
        file,
        '--address',
        `127.0.0.1:1,${cluster.address('n2')}`,
      ]);
      expect(result.status, result.err).to.equal(0);
      expect(readFileSync(file, 'utf8').split('\n').length).to.be.greaterThan(3_000);
      const missingFile = join(directory, 'none.ndjson');
      const failed = await runInProcess(['backup', missingFile, '--address', '127.0.0.1:1']);
      expect(failed.status).to.equal(3);
      expect(failed.err).to.include('127.0.0.1:1');
      expect(readdirSync(directory).filter(name => name.startsWith('none'))).to.deep.equal([]);
    });

    it('without a majority, backup reports the last node’s error instead of calling the cluster unreachable', async () => {
      const node = await startScriptedServer(({ op, id }, socket) =>
        reply(socket, id, op === 'backup' ? rejection('NO_LEADER', true, true) : OK),
      );
      const addresses = `127.0.0.1:1,${node.address},127.0.0.1:1`;
      const { status, err } = await runInProcess([
        'backup',
        join(directory, 'alone.ndjson'),
        '--address',
        addresses,
      ]);
      await node.close();
      expect(status).to.equal(3);
      expect(err).to.include('NO_LEADER').and.not.include('no node is reachable');
    });
  }),
);
