import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { serve } from '../../../cli/nodes/serve.ts';
import { readHistory, readTiming } from '../../../cli/nodes/serve-options.ts';
import { parseInvocation } from '../../../cli/program/arguments.ts';
import { Cluster } from '../../../lab/cluster/cluster.ts';
import { DEFAULT_HISTORY } from '../../../src/state/history.ts';
import { requesterFor } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';

const read = (flags: Record<string, number>) => readTiming({ args: [], flags, childArgv: [] });

describe('the history flags of serve', () => {
  const history = (flags: Record<string, number | string>) =>
    readHistory(
      parseInvocation(
        serve,
        Object.entries(flags).map(([name, value]) => `--${name}=${value}`),
      ),
    );

  it('each history flag changes only its own limit', () => {
    expect(history({})).to.equal(undefined);
    expect(history({ 'history-revisions': 7 })).to.deep.equal({ ...DEFAULT_HISTORY, revisions: 7 });
    const { revisions, characters } = DEFAULT_HISTORY;
    for (const [text, seconds] of Object.entries({ 90: 90, '90s': 90, '30m': 1_800, '12h': 43_200 })) {
      expect(history({ 'history-time': text })).to.deep.equal({
        revisions,
        characters,
        time: seconds * 1_000,
      });
    }
    expect(history({ 'history-size': 9 })).to.deep.equal({ revisions, characters: 9 });
  });

  it('an invalid --history-time is rejected', () => {
    for (const text of ['', '0', 'h', '1.5h', '-1s', '1w'])
      expect(() => history({ 'history-time': text }), text).to.throw('a duration such as');
  });
});

describe('the timing flags of serve', function () {
  this.timeout(30_000);

  it('times are converted to ticks, and omitted flags keep their defaults', () => {
    expect(read({})).to.equal(undefined);
    expect(read({ tick: 10 })).to.deep.equal({ tick: 10, heartbeatTicks: 10, electionTicks: 50 });
    const slowTiming = { heartbeat: 500, 'election-timeout': 3_000 };
    expect(read(slowTiming)).to.deep.equal({ tick: 50, heartbeatTicks: 10, electionTicks: 60 });
    expect(read({ tick: 100, heartbeat: 1 })).to.include({ heartbeatTicks: 1 });
  });

  it('an election timeout that is too close to the heartbeat interval is rejected', () => {
    expect(() => read({ heartbeat: 400 })).to.throw('--election-timeout');
  });

  long.it('a long --election-timeout delays the first election', async () => {
    const data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    const flags = ['--election-timeout', '600000'];
    const cluster = await Cluster.start({ stage: 6, nodes: 3, data, flags });
    const request = requesterFor(() => cluster);
    const { error } = await request('n1', { op: 'set', key: '/a', value: '1' });
    expect(error).to.include({ code: 'NO_LEADER', definite: true });
    expect(await request('n1', { op: 'status' })).to.include({ role: 'follower', term: 1 });
    await cluster.stop();
    rmSync(data, { recursive: true, force: true });
  });
});
