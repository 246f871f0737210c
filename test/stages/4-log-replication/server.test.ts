import { appendFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { LIMITS } from '../../../src/wire/limits.ts';
import { LogFile, replay } from '../../../stages/4-log-replication/log-file.ts';
import { Raft } from '../../../stages/4-log-replication/raft.ts';
import { ReadyLoop } from '../../../stages/4-log-replication/ready-loop.ts';
import { long, slow } from '../../shared/long.ts';
import { makeScratchDirectory } from '../../shared/scratch.ts';
import { initialState } from '../../shared/scripted-node.ts';
import { appendOf, smallServerRules } from '../../shared/small-server/rules.ts';
import { SmallServers } from '../../shared/small-servers.ts';

const entry = (index: number, term: number) => ({ index, term, command: null, size: 32 });

smallServerRules(4);

describe('the small server of stage 4', () => {
  const start = SmallServers.forEachTest(4);

  slow.it(
    'a restarted node syncs the entries that it finds, but does not take them for committed',
    async () => {
      const cluster = await start(3, { running: ['n2'] });
      await cluster.kill('n2');
      // The node was killed between the write of this record and its fsync.
      const record = { vote: { term: 1, votedFor: 'n1' }, entries: appendOf(1, 'x').entries };
      appendFileSync(join(cluster.dataOf('n2'), 'log.ndjson'), `${JSON.stringify(record)}\n`);
      await cluster.start('n2');
      await cluster.cutPower('n2');
      await cluster.start('n2');
      expect(await cluster.request('n2', { op: 'status' }), 'the status of n2').to.deep.include({
        log: { first: 1, last: 1 },
        commit: 0,
      });
    },
  );

  slow.it('a write without a majority times out, and is committed when a follower returns', async () => {
    const cluster = await start(2);
    await cluster.kill('n2');
    const { error } = await cluster.request('n1', { op: 'set', key: '/a', value: '1' });
    expect(error, 'the error from n1').to.include({ code: 'TIMEOUT', definite: false });
    expect(await cluster.localValue('n1', '/a'), 'the value of /a at n1').to.equal(null);
    await cluster.start('n2');
    await cluster.waitForValue('n2', '/a', '1');
  });

  long.it(
    'a follower catches up with more than a production node caches, in lines of the largest size',
    async () => {
      const cluster = await start(3);
      await cluster.kill('n3');
      const escapes = Math.floor((LIMITS.line - '{"op":"set","key":"/a","value":""}'.length) / 2);
      for (let count = 0; count < 12; count += 1) await cluster.set('/a', '"'.repeat(escapes), ['n1']);
      await cluster.set('/b', 'last', ['n1']);
      await cluster.start('n3');
      await cluster.waitForValue('n3', '/b', 'last');
    },
  );
});

describe('the Ready loop of the small servers', () => {
  it('a sole voter applies its log after a restart, without waiting for any input', async () => {
    const applied: number[] = [];
    const raft = new Raft(initialState([1, 1], { voters: ['n1'] }), 'n1');
    new ReadyLoop(raft, { send: () => {}, persist: () => {}, apply: ({ index }) => applied.push(index) });
    await new Promise(setImmediate);
    expect(applied, 'the indexes that n1 has applied').to.deep.equal([1, 2]);
  });

  it('a follower persists an entry, then acknowledges it, and then applies it', async () => {
    const raft = new Raft(initialState(), 'n2');
    const effects: string[] = [];
    const loop = new ReadyLoop(raft, {
      send: (_to, { type }) => effects.push(type),
      persist: ({ entries }) => effects.push(`persist ${entries.length}`),
      apply: ({ index }) => effects.push(`apply ${index}`),
    });
    raft.step('n2', {
      type: 'append',
      term: 1,
      prevIndex: 0,
      prevTerm: 0,
      entries: [entry(1, 1)],
      commit: 1,
    });
    await loop.runUntil(() => raft.state.lastApplied === 1);
    expect(effects, 'what n1 does, in order').to.deep.equal(['persist 1', 'appended', 'apply 1']);
  });
});

describe('the log file of the small servers', () => {
  let file: LogFile;
  let data = '';
  beforeEach(() => {
    data = makeScratchDirectory();
    file = new LogFile(data);
  });
  afterEach(() => rmSync(data, { recursive: true }));

  it('half a record at the end is cut off, and later entries replace those that conflict', () => {
    const vote = { term: 2, votedFor: 'n1' };
    file.append({ vote, entries: [entry(1, 1), entry(2, 1), entry(3, 1)] });
    appendFileSync(file.path, '{"entries":[{"ind');
    expect(file.recover(), 'the records of the log file').to.have.length(1);
    file.append({ vote: undefined, entries: [entry(2, 2)] });
    const nodes = [{ id: 'n1', address: '127.0.0.1:1' }] as const;
    const flags = { stage: 6, id: 'n1', nodes, voters: ['n1'], data, listen: { host: '127.0.0.1', port: 1 } };
    expect(replay(flags, file.recover()), 'the recovered state').to.deep.include({
      vote,
      entries: [entry(1, 1), entry(2, 2)],
    });
  });
});
