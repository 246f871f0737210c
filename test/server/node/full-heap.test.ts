import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { expect } from 'chai';
import { generateKeyPair } from '../../../client/age/age.ts';
import { TOO_MANY_REQUESTS } from '../../../server/net/client-limits.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { eventually } from '../../shared/cluster.ts';
import { full, long } from '../../shared/long.ts';
import { FLAGS_WITH_MARGIN } from '../../shared/recommended-heap.ts';
import {
  AWKWARD_VALUE,
  accept,
  backUp,
  batch,
  cluster,
  FAILING_REMOVAL,
  fill,
  fillToCeiling,
  grantLeases,
  HALF_PAGE_VALUE,
  MEBIBYTE,
  restart,
  send,
  set,
  start,
  stopAfterEach,
  TIMEOUT_MS,
  txn,
  write,
} from './full-heap-cluster.ts';

long.describe('a node whose memory fills up', function () {
  stopAfterEach(this);

  full.it(
    'the tiny keys of a full heap can be removed at once, although a policy keeps their versions',
    async () => {
      await start(64, 1);
      expect(await write(500, index => batch(`/k/${index}`, ''))).to.equal(undefined);
      await accept({ op: 'set-policy', prefix: '/', keepVersions: 5 });
      const { lease } = await accept({ op: 'grant', ttl: 3_600 });
      expect(await fill(64, index => batch(`/k/leased/${index}`, '', { lease }))).to.be.above(0.6);
      expect((await send(FAILING_REMOVAL)).error?.code).to.equal('CONFLICT');
      await accept({ op: 'remove', prefix: '/k/' });
      await restart();
      expect((await accept({ op: 'purge', prefix: '/' })).purged).to.equal(500 * 128);
    },
  );

  it('two-byte values that pack poorly are rejected in time, also while a stalled backup holds their old versions', async () => {
    await start(128, 1);
    expect(await write(450, index => set(`/k/${index}`, AWKWARD_VALUE))).to.equal(undefined);
    const stalled = connect(parseAddress(cluster.node('n1').address)).on('error', () => {});
    stalled.write(`${JSON.stringify({ op: 'backup', timeout: TIMEOUT_MS })}\n`);
    await once(stalled, 'readable');
    expect(await fill(128, index => set(`/k/${index}`, AWKWARD_VALUE))).to.be.above(0.75);
    stalled.destroy();
    await eventually(
      'the backup has ended',
      async () => (await accept({ op: 'status' })).memory.snapshots === 0,
    );
    await accept({ op: 'snapshot' });
    expect(await write(10, index => set(`/k/${index}`, AWKWARD_VALUE))).to.equal(undefined);
    expect(await fill(128, index => set(`/k/${index}`, AWKWARD_VALUE))).to.be.above(0.55);
    expect((await send(set('/more', ''))).error?.message).to.include('keys and their values');
  });

  full.it('stalled backups end before the leases that were renewed behind them fill the heap', async () => {
    await start(128, 1);
    const batches = await grantLeases(60);
    await fill(128, index => set(`/k/${index}`, 'x'.repeat(1_000_000)));
    const backups: Socket[] = [];
    while (backups.length < 7) {
      const stalled = connect(parseAddress(cluster.node('n1').address)).on('error', () => {});
      backups.push(stalled.end(`${JSON.stringify({ op: 'backup', timeout: TIMEOUT_MS })}\n`));
      await once(stalled, 'readable');
      for (const leases of batches) await accept({ op: 'renew', leases });
    }
    for (const stalled of backups) stalled.destroy();
    expect(await backUp()).to.be.above(50_000_000);
  });

  full.it('stalled backups end before old values that take twice their size fill the heap', async () => {
    await start(128, 1);
    const backups: Socket[] = [];
    while (backups.length < 5) {
      expect(await write(150, index => set(`/k/${index}`, HALF_PAGE_VALUE))).to.equal(undefined);
      const stalled = connect(parseAddress(cluster.node('n1').address)).on('error', () => {});
      backups.push(stalled.end(`${JSON.stringify({ op: 'backup', timeout: TIMEOUT_MS })}\n`));
      await once(stalled, 'readable');
    }
    for (const stalled of backups) stalled.destroy();
    expect(await backUp()).to.be.above(150 * HALF_PAGE_VALUE.length);
  });

  full.it('sessions that retain values of twice their size make the memory full in time', async () => {
    await start(128, 1);
    const sessions: number[] = [];
    while (sessions.length < 20) sessions.push((await accept({ op: 'session' })).session);
    const overwrite = (index: number) =>
      set('/k', HALF_PAGE_VALUE, { prev: true, session: sessions[index % sessions.length], seq: index + 1 });
    expect((await write(1_000, overwrite))?.message).to.include('results retained by client sessions');
    await restart();
    await accept({ op: 'remove', key: '/k' });
  });

  full.it('a heap full of leases survives their renewal during a snapshot', async () => {
    await start(128, 1);
    const batches = await grantLeases(Number.POSITIVE_INFINITY);
    const snapshot = accept({ op: 'snapshot' });
    expect(await write(batches.length, index => ({ op: 'renew', leases: batches[index] }))).to.equal(
      undefined,
    );
    await snapshot;
  });

  full.it(
    'a node at its ceiling parses wide values and large requests within the margin of the recommended heap',
    async () => {
      const objectOf = (length: number, member: unknown) =>
        JSON.stringify(
          Object.fromEntries(Array.from({ length }, (_, index) => [`k${index.toString(36)}`, member])),
        );
      const [outlineKey, outline] = ['/e/.raftline-outline', objectOf(110_000, 'null')];
      const compare = (key: string, ...values: string[]) =>
        send({
          large: true,
          ...txn([{ op: 'remove', key: '/none' }]),
          if: values.map(value => ({ key, value })),
        });
      await start(128, 1, [], FLAGS_WITH_MARGIN);
      const { recipient } = await generateKeyPair();
      await accept({ op: 'set-policy', prefix: '/e/', encrypt: ['password'], recipients: [recipient] });
      await accept({ large: true, ...set(outlineKey, outline) });
      await fillToCeiling();
      const wideText = '€'.padEnd(2_090_000, 'x');
      await accept({ op: 'validate', prefix: '/e/' });
      expect((await compare(outlineKey, outline)).error).to.equal(undefined);
      expect((await compare('/e/x', objectOf(150_000, {}))).error).to.equal(undefined);
      // This line takes 8 MB, about twice what the account `requests` has left at the ceiling.
      const { error } = await compare('/k', wideText, wideText);
      expect(error?.message).to.be.oneOf([undefined, TOO_MANY_REQUESTS.message]);
      await accept({ op: 'remove', prefix: '/k/' });
    },
  );

  it('a long history yields to writes, and keeps the memory that is left', async () => {
    await start(128, 1, ['--history-time', '1d']);
    expect(await write(900, index => set(`/k/${index % 40}`, AWKWARD_VALUE))).to.equal(undefined);
    const { memory, notice } = await accept({ op: 'status' });
    expect(memory.history).to.be.above(32 * MEBIBYTE);
    expect(notice).to.include('lacks the memory for 86400 seconds of history');
  });
});
