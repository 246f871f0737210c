import { expect } from 'chai';
import type { Command } from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import { Store } from '../../../server/state/store.ts';
import { lastBefore } from '../../../server/state/time-search.ts';
import { Rng } from '../../../sim/core/rng.ts';
import { systemPlatform } from '../../../src/ports/platform.ts';
import { eventually } from '../../shared/cluster.ts';
import { slow } from '../../shared/long.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';

const NOON = Date.UTC(2026, 11, 22, 12);
const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

describe('the revision at a time', () => {
  for (const [clock, error] of Object.entries({ right: 0, behind: -3 * HOUR, ahead: 3 * HOUR }))
    slow.it(`is found in the history and the kept versions if one leader's clock is ${clock}`, () => {
      for (let seed = 1; seed <= 20; seed += 1) {
        const rng = new Rng(seed);
        const store = new Store(undefined, { revisions: rng.below(100), characters: 1_000_000 });
        const run = (command: object) => expect(apply(store, command as Command)).to.include({ ok: true });
        run({ op: 'upgrade', level: 10, version: '0.10.0' });
        run({ op: 'set-policy', prefix: '/', keepVersions: 3, at: 0, epoch: NOON });
        const termStart = rng.between(2, 80);
        const termEnd = termStart + rng.between(1, 40);
        const isWrong = (minute: number) => minute >= termStart && minute < termEnd;
        const revByMinute = new Map<number, number>();
        for (let minute = 1; minute <= 80; minute += 1) {
          const write = {
            op: 'set',
            value: '',
            at: minute * MINUTE,
            epoch: NOON + (isWrong(minute) ? error : 0),
          };
          // The versions of this key are dropped again.
          run({ ...write, key: '/busy' });
          run({ ...write, key: `/${minute}` });
          if (!isWrong(minute) && !isWrong(minute + 1)) revByMinute.set(minute, store.rev);
        }
        for (const [minute, rev] of revByMinute)
          expect(
            lastBefore(store, NOON + (minute + 0.5) * MINUTE).rev,
            `seed ${seed}, minute ${minute}`,
          ).to.equal(rev);
      }
    });
});

describe('a write under a clock that is behind', () => {
  const cluster = TestCluster.forEachTest();

  slow.it('hides no change from --since and --at', async () => {
    const noted = Date.now() - HOUR;
    const time = new Date(noted).toISOString();
    let date = noted - MINUTE;
    const platform = { ...systemPlatform, clock: { ...systemPlatform.clock, date: () => date } };
    await cluster.bootstrapPinned(1, () => ({ platform }));
    await cluster.run('set', '/app/mode', 'good');
    date = noted + MINUTE;
    await cluster.run('set', '/app/mode', 'bad');
    date -= 3 * HOUR;
    await cluster.run('set', '/other', 'late');
    await cluster.run('role', 'set', 'auditor', '--read', '/');
    const { out } = await cluster.run('changes', '--since', time, '--json');
    const changes = out
      .trim()
      .split('\n')
      .map(line => JSON.parse(line));
    expect(changes.map(({ value, name }) => value ?? name)).to.deep.equal(['bad', 'late', 'auditor']);
    expect(Date.parse(changes[1].time), 'the date of the late write').to.be.below(noted);
    await cluster.run('rollback', '/app/', '--at', time);
    expect(await cluster.client().get('/app/mode')).to.include({ value: 'good' });
  });
});

describe('a write under a clock that is ahead', () => {
  const cluster = TestCluster.forEachTest();
  const start = Date.now() - 5 * HOUR;
  const timeOf = (minute: number) => new Date(start + minute * MINUTE).toISOString();

  /** Writes each value at its minute. */
  async function write(minutesByValue: Record<string, number>): Promise<void> {
    let date = start;
    const platform = { ...systemPlatform, clock: { ...systemPlatform.clock, date: () => date } };
    await cluster.bootstrapPinned(1, () => ({ platform }));
    for (const [value, minute] of Object.entries(minutesByValue)) {
      date = start + minute * MINUTE;
      await cluster.run('set', '/app/mode', value);
    }
  }

  slow.it('makes a time before its date ambiguous, but only for the keys that changed since', async () => {
    await write({ first: 0, ahead: 121, second: 2, third: 3 });
    const { status, err } = await cluster.run('rollback', '/app/', '--at', timeOf(110));
    expect(err).to.include('the time is ambiguous');
    expect(status).to.equal(2);
    expect(await cluster.client().get('/app/mode')).to.include({ value: 'third' });
    expect(await cluster.run('export', '/other/', '--at', timeOf(110))).to.include({ status: 0 });
    expect(await cluster.run('rollback', '/app/', '--exclude=mode', '--at', timeOf(110))).to.include({
      status: 0,
    });
    await cluster.run('rollback', '/app/', '--at', timeOf(2.5));
    expect(await cluster.client().get('/app/mode')).to.include({ value: 'second' });
  });

  describe('or behind', () => {
    const warnings = collectProcessWarnings(/a leader's clock was wrong/);
    beforeEach(() => warnings.splice(0));

    slow.it('lets export and diff read the nearest revision, with a warning', async () => {
      await write({ good: 0, bad: 10, late: 5 });
      const exported = await cluster.run('export', '/app/', '--at', timeOf(9));
      expect(exported.status, exported.err).to.equal(0);
      expect(exported.out).to.include('good');
      await eventually('export warns', () => warnings.length === 1);
      expect((await cluster.run('diff', '/app/', '--at', timeOf(9))).out).to.include('good');
      await eventually('diff warns', () => warnings.length === 2);
    });

    slow.it(
      'causes a warning if a time undoes a change that is dated before the chosen revision',
      async () => {
        await write({ good: 0, bad: 2, late: -180 });
        const entries = [];
        for await (const entry of cluster.client().listAt('/app/', new Date(timeOf(1)))) entries.push(entry);
        expect(entries.map(({ value }) => value)).to.deep.equal(['good']);
        await eventually('the client warns', () => warnings.length === 1);
      },
    );
  });
});
