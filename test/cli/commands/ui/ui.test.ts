import { expect } from 'chai';
import type { Client } from '../../../../client/client.ts';
import { eventually } from '../../../shared/cluster.ts';
import { logIn } from '../../../shared/features.ts';
import { long } from '../../../shared/long.ts';
import { LabProgram, Program, runInProcess } from '../../../shared/program.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { callConsole } from '../../console/console-requests.ts';

const URL_PATTERN = /http:\/\/\S+token=[0-9a-f]{32}/;

describe('raftline ui', () => {
  const cluster = new TestCluster();
  let admin: Client;

  before(async () => {
    await cluster.bootstrap({ nodes: 1 });
    admin = await logIn(cluster, { write: ['/app/'] });
  });

  after(() => cluster.close());

  it('a missing login or an invalid port is reported instead of a URL', async () => {
    const anonymous = await runInProcess(['ui', '--address', cluster.address('n1'), '--timeout', '60s']);
    expect(anonymous).to.include({ status: 4, out: '' });
    const invalid = await cluster.run('ui', '--port', '70000');
    expect(invalid).to.include({ status: 2, out: '' });
    expect(invalid.err).to.contain('invalid --port 70000');
  });

  it('a port that is in use is reported', async () => {
    const port = cluster.address('n1').split(':')[1] ?? '';
    const { status, err } = await cluster.run('ui', '--port', port);
    expect(err).to.contain(`cannot listen on port ${port} (EADDRINUSE)`);
    expect(status).to.equal(2);
  });

  long.it("the console writes as the command's user, and exits with 0 on SIGINT", async () => {
    const program = new Program(
      ['ui', '--address', cluster.address('n1'), '--timeout', '60s'],
      'ignore',
      cluster.env,
    );
    try {
      const [url] = await program.waitForOutput(URL_PATTERN);
      await callConsole(url, 'save', { key: '/app/a', value: '1', mod: 0, keepLease: false, message: 'why' });
      expect((await admin.history('/app/a')).events[0]).to.include({ user: 'app', message: 'why' });
      program.child.kill('SIGINT');
      expect((await program.exit).status).to.equal(0);
    } finally {
      await program.end();
    }
  });
});

long.describe('the console of a lab with TLS and access control', function () {
  this.timeout(180_000).slow(20_000);
  let lab: LabProgram;

  before(async () => {
    lab = await LabProgram.start(['--nodes', '3', '--secure']);
  });

  after(async () => {
    await lab?.terminate();
    await lab?.waitForNodesToExit();
  });

  it('the console survives the loss of the leader, and reports each state of the cluster', async () => {
    const url = /in the console: (\S+)/.exec(lab.output)?.[1] ?? '';
    const waitForState = async (expected: string) => {
      let rows: readonly (readonly string[])[] = [];
      await eventually(`the cluster is ${expected}`, async () => {
        const health = await callConsole(url, 'health', {}).catch(() => undefined);
        rows = health?.rows.map(({ cells }) => cells) ?? [];
        return health?.state === expected;
      });
      return rows;
    };
    const kill = (id: string | undefined) => lab.child.stdin?.write(`kill ${id}\n`);

    kill((await waitForState('healthy')).find(row => row.includes('leader'))?.[0]);
    await eventually('a member is unreachable', async () =>
      (await waitForState('degraded')).some(row => row.includes('NO')),
    );
    const edit = { key: '/a', value: '1', mod: 0, keepLease: false, message: '' };
    await eventually('the write is in the history', async () => {
      await callConsole(url, 'save', edit).catch(() => {});
      const target = { path: '/a', isPrefix: false, limit: 1 };
      return (await callConsole(url, 'history', target).catch(() => undefined))?.entries[0]?.user === 'admin';
    });
    kill((await waitForState('degraded')).find(row => row.includes('yes'))?.[0]);
    await waitForState('unavailable');
  });
});
