import { expect } from 'chai';
import { serve } from '../../../../cli/commands/nodes/serve.ts';
import { readHistory, readTiming } from '../../../../cli/commands/nodes/serve-options.ts';
import { parseInvocation } from '../../../../cli/program/arguments.ts';
import { DEFAULT_HISTORY } from '../../../../server/state/history.ts';
import { freeAddresses } from '../../../../tools/shared/free-ports.ts';
import { long } from '../../../shared/long.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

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

describe('the timing flags of serve', () => {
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
});

describe(
  'a cluster with the timing flags of serve',
  simulated(() => {
    const cluster = TestCluster.forEachTest();

    long.it('a long --election-timeout delays the first election', async () => {
      const timing = read({ 'election-timeout': 60_000 });
      const nodes = (await freeAddresses(3)).map((address, index) => ({ id: `n${index + 1}`, address }));
      for (const { id, address } of nodes) cluster.node(id).address = address;
      await Promise.all(
        nodes.map(({ id }) => cluster.start(id, { stage: 6, nodes, ...(timing && { timing }) })),
      );
      await advance(50_000);
      expect((await cluster.set('n1', '/a', '1')).error).to.include({ code: 'NO_LEADER', definite: true });
      expect(await cluster.status('n1')).to.include({ role: 'follower', term: 1 });
    });
  }),
);
