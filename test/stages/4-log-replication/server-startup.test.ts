import { appendFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { appendOf, startWithScriptedPeers } from '../../shared/small-server/rules.ts';
import { SmallServers } from '../../shared/small-servers.ts';

const logOf = (cluster: SmallServers) => join(cluster.dataOf('n1'), 'log.ndjson');

/** What n1 prints in place of starting. */
async function failureOf(cluster: SmallServers, stage?: number): Promise<string> {
  const message = await cluster.start('n1', stage).then(
    () => 'n1 has started',
    (error: Error) => error.message,
  );
  expect(message).to.match(/^n1 exited with status 1: [^\n]+$/);
  return message;
}

describe('a small server that cannot start says why in one line', () => {
  const start = SmallServers.forEachTest(4);

  slow.it('a server whose port is taken leaves the log of the running node alone', async () => {
    const cluster = await start(1);
    await cluster.set('/a', '1');
    // The running node is in the middle of a record.
    appendFileSync(logOf(cluster), '{"entries":[');
    const before = readFileSync(logOf(cluster), 'utf8');
    expect(await failureOf(cluster)).to.include(
      `cannot listen on ${cluster.addressOf('n1')}: the port is taken`,
    );
    expect(readFileSync(logOf(cluster), 'utf8')).to.equal(before);
  });

  long.it('a server reports a taken port at every stage', async () => {
    const cluster = await start(1);
    for (const stage of [2, 3, 5, 6, 7, 8])
      expect(await failureOf(cluster, stage)).to.include('the port is taken');
  });

  long.it('a server reports that its data directory is a file', async () => {
    const cluster = await start(1, { running: [] });
    writeFileSync(cluster.dataOf('n1'), '');
    expect(await failureOf(cluster)).to.include(`cannot use --data ${cluster.dataOf('n1')}`);
  });

  const vote = { term: 1, votedFor: 'n1' };
  const configuration = { op: 'configure', voters: ['n1'], nodes: { n1: '127.0.0.1:1' } };
  const snapshot = { last: { index: 100, term: 1 }, configuration, rev: 0, keys: [] };
  const recordWith = (command: object) => ({ vote, entries: [{ index: 1, term: 1, command, size: 64 }] });
  for (const [stage, record, reason] of [
    [4, '{"entr', 'log.ndjson is corrupt'],
    [4, { vote: { term: 2, votedFor: 'n1' }, entries: [] }, 'the term 2, which needs stage 6'],
    [5, { vote: { term: 1, votedFor: 'n2' }, entries: [] }, 'a vote for another leader'],
    [6, { snapshot, vote, entries: [] }, 'a snapshot, which needs stage 7'],
    [
      7,
      recordWith({ ...configuration, old: ['n1'] }),
      'an unfinished membership change, which needs stage 8',
    ],
    [
      7,
      recordWith({ ...configuration, nodes: { n4: '127.0.0.1:4' } }),
      'not in --nodes (n4), which needs stage 8',
    ],
  ] as const)
    long.it(`stage ${stage} finds "${reason}"`, async () => {
      const cluster = await start(1, { running: [] });
      mkdirSync(cluster.dataOf('n1'));
      writeFileSync(logOf(cluster), `${typeof record === 'string' ? record : JSON.stringify(record)}\n`);
      expect(await failureOf(cluster, stage)).to.include(reason);
    });
});

long.describe('a small server', () => {
  const start = SmallServers.forEachTest(4);

  it('a server continues with the data of each earlier stage', async () => {
    const cluster = await start(1);
    await cluster.set('/a', 'from stage 4');
    for (const stage of [5, 6, 7, 8]) {
      await cluster.kill('n1');
      await cluster.start('n1', stage);
      expect(await cluster.succeed({ op: 'get', key: '/a' })).to.include({ value: 'from stage 4' });
    }
  });
});

for (const stage of [4, 5])
  describe(`the fixed leader of stage ${stage}`, () => {
    const start = SmallServers.forEachTest(stage);

    slow.orLong(stage !== 4)(
      'stops if its directory was deleted, even if its new log is as long as the old one',
      async () => {
        const cluster = await start(2);
        await cluster.set('/a', 'old');
        await Promise.all(cluster.founders.map(id => cluster.kill(id)));
        rmSync(cluster.dataOf('n1'), { recursive: true });
        await cluster.start('n1');
        const write = cluster
          .request('n1', { op: 'set', key: '/a', value: 'new' })
          .catch(() => ({ ok: false }));
        await cluster.start('n2');
        expect(await write).to.include({ ok: false });
        await eventually('n1 has stopped', () => cluster.output.includes('n1 exited with status 1'));
        expect(cluster.output.join('\n')).to.include("n2 follows another log than n1's");
      },
    );
  });

long.describe('a small follower that has lost data stops, and says why in one line', () => {
  const start = SmallServers.forEachTest(5);

  async function lastWordsOf({ output }: SmallServers): Promise<string> {
    await eventually('n2 has stopped', () => output.includes('n2 exited with status 1'));
    const lines = output.filter(line => !line.includes('would tick')); // the fixture prints that
    expect(lines, 'the address, the reason and the exit').to.have.length(3);
    return lines[1] ?? '';
  }

  for (const [what, name] of [
    ['directory', ''],
    ['log file', 'log.ndjson'],
  ] as const)
    it(`a follower stops if its ${what} is deleted while it runs`, async () => {
      const { cluster, n1 } = await startWithScriptedPeers(start);
      rmSync(join(cluster.dataOf('n2'), name), { recursive: true });
      n1.send(appendOf(1, 'x'));
      expect(await lastWordsOf(cluster)).to.include('log.ndjson was deleted');
    });

  it('a follower stops if it has started without entries that it had acknowledged', async () => {
    const { cluster, n1 } = await startWithScriptedPeers(start);
    n1.send({ type: 'heartbeat', term: 1, commit: 3, round: 1 });
    expect(await lastWordsOf(cluster)).to.include('lacks entries that this node has acknowledged');
  });

  it('a follower stops if its leader has forgotten a committed entry', async () => {
    const { cluster, n1 } = await startWithScriptedPeers(start);
    n1.send(appendOf(1, 'x'));
    n1.send({ ...appendOf(2, 'y'), prevTerm: 2 });
    expect(await lastWordsOf(cluster)).to.include('the leader lacks an entry that this node has committed');
  });
});
