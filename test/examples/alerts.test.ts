import { spawn, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { request } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { poll } from '../../lab/cluster/poll.ts';
import { Security } from '../../server/net/security.ts';
import type { NodeOptions, RunningNode } from '../../server/node/options.ts';
import { parseAddress } from '../../src/wire/address.ts';
import { PEER_RECEIPT_TIMEOUT_MS } from '../../src/wire/limits.ts';
import { Verdicts } from '../../tools/chaos/verdicts.ts';
import { World } from '../../tools/chaos/world.ts';
import { freePorts } from '../../tools/shared/free-ports.ts';
import { LineClient } from '../../tools/shared/line-client.ts';
import { eventually } from '../shared/cluster.ts';
import { issueCertificate } from '../shared/issue-certificate.ts';
import { full, long } from '../shared/long.ts';
import { startNode } from '../shared/nodes.ts';
import { PROGRAM, raftline } from '../shared/program.ts';
import { skip } from '../shared/skip.ts';

const RULES = join(import.meta.dirname, '../../examples/alerts.yaml');
const LOOPBACK_ANY_PORT = { host: '127.0.0.1', port: 0 };
/** How many hours the rules are evaluated on constant metrics. This exceeds the longest `for` of any rule. */
const HOURS = 3;

/** The disk alerts to expect if the disk of the test machine itself is nearly full. */
function alertsOfThisDisk(): string[] {
  const { bavail, blocks } = statfsSync(tmpdir());
  return bavail / blocks < 0.1 ? ['RaftlineDiskNearlyFull'] : [];
}

/** Fetches a node's metrics over HTTP, or over HTTPS if a CA certificate is given. */
function scrape(address: string, ca?: string): Promise<string> {
  const { host, port } = parseAddress(address);
  const options = { host, port, path: '/metrics', agent: false };
  return new Promise((resolve, reject) => {
    const read = (response: AsyncIterable<Buffer>) =>
      void (async () => {
        let text = '';
        for await (const chunk of response) text += chunk;
        return text;
      })().then(resolve, reject);
    const sent = ca === undefined ? request(options, read) : httpsRequest({ ...options, ca }, read);
    sent.on('error', reject).end();
  });
}

/** The value of a metric; undefined if the node does not report it. */
function metric(text: string, series: string): number | undefined {
  const line = text.split('\n').find(line => line.startsWith(`${series} `));
  return line === undefined ? undefined : Number(line.slice(series.length + 1));
}

/**
 * Checks which alerts fire when Prometheus scrapes these metrics, one text for each node, for `HOURS`. promtool's clock
 * starts in 1970, so timestamps are shifted to make now the end of the test. After `upMinutes`, no node can be scraped
 * any more.
 */
function expectAlerts(
  directory: string,
  scrapes: readonly string[],
  alerts: readonly string[],
  { upMinutes = HOURS * 60 } = {},
): void {
  const now = Date.now() / 1_000;
  const series = scrapes.flatMap((text, node) =>
    text.split('\n').flatMap(line => {
      const [, name = '', labels = '', value = ''] = /^(raftline_\w+)(?:\{(.*)\})? (\S+)$/.exec(line) ?? [];
      if (name === '' || !Number.isFinite(Number(value))) return [];
      const adjusted = name.endsWith('_timestamp_seconds')
        ? Number(value) - now + HOURS * 3_600
        : Number(value);
      const allLabels = [...(labels === '' ? [] : [labels]), 'job="config"', `instance="n${node + 1}"`].join(
        ',',
      );
      return [{ series: `${name}{${allLabels}}`, values: `${adjusted.toFixed(3)}+0x${upMinutes} stale` }];
    }),
  );
  expect(series).to.have.length.above(20);
  evaluateRules(directory, series, alerts);
}

/** Checks which alerts are firing after `HOURS`, given input series in promtool notation. */
function evaluateRules(directory: string, series: readonly object[], alerts: readonly string[]): void {
  const file = join(directory, 'alerts-test.yaml');
  const firingQuery = {
    expr: 'group by (alertname) (ALERTS{alertstate="firing"})',
    eval_time: `${HOURS}h`,
    exp_samples: alerts.map(name => ({ labels: `{alertname="${name}"}`, value: 1 })),
  };
  // JSON is valid YAML.
  const tests = [{ interval: '1m', input_series: series, promql_expr_test: [firingQuery] }];
  writeFileSync(file, JSON.stringify({ rule_files: [RULES], evaluation_interval: '1m', tests }));
  const { status, stdout, stderr } = spawnSync('promtool', ['test', 'rules', file], { encoding: 'utf8' });
  expect(status, `${stdout}${stderr}`).to.equal(0);
}

long.describe('examples/alerts.yaml', function () {
  this.timeout(300_000);
  let directory: string;
  const running: { close(): Promise<unknown> }[] = [];

  before(function () {
    if (spawnSync('promtool', ['--version']).status === 0) return;
    skip(this, 'needs the program promtool, from the package prometheus');
  });
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'raftline-alerts-'));
  });
  afterEach(async () => {
    await Promise.all(running.splice(0).map(node => node.close()));
    rmSync(directory, { recursive: true, force: true });
  });

  async function startAll(count: number, options: Partial<NodeOptions> = {}): Promise<RunningNode[]> {
    const nodes = (await freePorts(count)).map((port, index) => ({
      id: `n${index + 1}`,
      address: `127.0.0.1:${port}`,
    }));
    const started = await Promise.all(
      nodes.map(({ id, address }) =>
        startNode(8, {
          id,
          nodes,
          listen: parseAddress(address),
          http: LOOPBACK_ANY_PORT,
          data: join(directory, id),
          ...options,
        }),
      ),
    );
    running.push(...started);
    return started;
  }

  /** Takes a backup as soon as the cluster's feature level can record it. */
  async function backUp({ address }: { readonly address: string }): Promise<void> {
    await eventually('the cluster notes a backup', async () => {
      const client = await LineClient.connect(address);
      const { ok } = await client.request({ op: 'note-backup' });
      await client.close();
      return ok;
    });
    const { status, err } = await raftline(['backup', join(directory, 'backup'), '--address', address]);
    expect({ status, err }).to.deep.equal({ status: 0, err: '' });
  }

  const scrapeAll = (nodes: readonly RunningNode[], ca?: string) =>
    Promise.all(nodes.map(({ httpAddress = '' }) => scrape(httpAddress, ca)));

  it('promtool accepts the rules', () => {
    const { status, stdout, stderr } = spawnSync('promtool', ['check', 'rules', RULES], { encoding: 'utf8' });
    expect(status, `${stdout}${stderr}`).to.equal(0);
    expect(readFileSync(RULES, 'utf8').match(/- alert:/g)).to.have.length(18);
  });

  it('a healthy cluster fires no alert, and a member that is down fires RaftlineMemberAway', async () => {
    const nodes = await startAll(3);
    const [first, second, third] = nodes as [RunningNode, RunningNode, RunningNode];
    await backUp(first);
    let texts: string[] = [];
    await eventually('all nodes are connected, and know of the backup', async () => {
      texts = await scrapeAll(nodes);
      const isHealthy = (text: string) =>
        metric(text, 'raftline_has_leader') === 1 &&
        !/^raftline_member_(connected|active)\{.*\} 0$/m.test(text) &&
        Number(metric(text, 'raftline_last_backup_timestamp_seconds')) > 0;
      return texts.every(isHealthy);
    });
    expectAlerts(directory, texts, alertsOfThisDisk());
    running.splice(running.indexOf(third), 1);
    await third.close();
    await eventually('both survivors have a leader, and report the third node as disconnected', async () => {
      texts = await scrapeAll([first, second]);
      return texts.every(
        text =>
          metric(text, 'raftline_has_leader') === 1 &&
          metric(text, 'raftline_member_connected{member="n3"}') === 0 &&
          !/^raftline_member_active\{member="n[12]"\} 0$/m.test(text),
      );
    });
    expectAlerts(directory, texts, ['RaftlineMemberAway', ...alertsOfThisDisk()]);
  });

  it('a cluster whose nodes are all down fires RaftlineClusterDown', async () => {
    const texts = await scrapeAll(await startAll(3));
    expectAlerts(directory, texts, ['RaftlineClusterDown'], { upMinutes: 10 });
  });

  it('a Prometheus job that was never up fires an alert only if the job name contains raftline', () => {
    const down = (job: string) => [{ series: `up{job="${job}",instance="n1"}`, values: `0x${HOURS * 60}` }];
    evaluateRules(directory, down('raftline-prod'), ['RaftlineClusterDown']);
    evaluateRules(directory, down('web'), []);
  });

  describe('with metrics that change', () => {
    const minutes = HOURS * 60;
    const of = (name: string, labels: string, values: string) => ({
      series: `raftline_${name}{job="config",${labels}}`,
      values,
    });
    const rising = (perMinute: number) => `0+${perMinute}x${minutes}`;

    it('an election every 15 seconds fires RaftlineFrequentElections, but a rolling restart or a new node does not', () => {
      evaluateRules(directory, [of('term', 'instance="n1"', rising(4))], ['RaftlineFrequentElections']);
      const restarted = of('term', 'instance="n1"', `90x${minutes - 15} 91+1x6 97x10`);
      evaluateRules(directory, [restarted, of('term', 'instance="n2"', `_x${minutes - 10} 0 97x10`)], []);
    });

    it('slow fsyncs fire RaftlineSlowFsync, but a few outliers do not', () => {
      const fsyncs = (fastPercent: number) =>
        Object.entries({ '0.1': fastPercent, '0.25': 100, '+Inf': 100 }).map(([bound, count]) =>
          of('fsync_duration_seconds_bucket', `instance="n1",le="${bound}"`, rising(count)),
        );
      evaluateRules(directory, fsyncs(50), ['RaftlineSlowFsync']);
      evaluateRules(directory, fsyncs(98), []);
    });

    it('failing requests fire RaftlineRequestsFailing, unless the client is the cause', () => {
      const requests = (code: string) => [
        of('requests_total', 'instance="n1",op="get",code="OK"', rising(90)),
        of('requests_total', `instance="n1",op="set",code="${code}"`, rising(10)),
      ];
      evaluateRules(directory, requests('TIMEOUT'), ['RaftlineRequestsFailing']);
      evaluateRules(directory, requests('CONFLICT'), []);
    });

    it('a member that is down or frozen in seven scrapes of eight fires RaftlineMemberFlapping, but one restart does not', () => {
      // The member is up at the time of the check, which resets the other alerts.
      const flapping = Array.from({ length: minutes + 1 }, (_, minute) =>
        Number((minutes - minute) % 8 === 0),
      );
      const labels = 'instance="n1",member="n3"';
      for (const name of ['member_connected', 'member_active']) {
        evaluateRules(directory, [of(name, labels, flapping.join(' '))], ['RaftlineMemberFlapping']);
        evaluateRules(directory, [of(name, labels, `1x${minutes - 20} 0x3 1x20`)], []);
      }
    });
  });

  full.describe('with faults in a cluster of processes', () => {
    let world: World;

    beforeEach(async () => {
      const flags = ['--http', '127.0.0.1:0', '--election-timeout', '2000'];
      world = await World.start({ stage: 8, nodes: 3, directory, verdicts: new Verdicts(), flags });
      await backUp(world.node('n1'));
    });
    afterEach(() => world.stop(true));

    async function findFollowers(): Promise<[string, string]> {
      const leader = await world.cluster.waitForLeader(60_000);
      return world.ids.filter(id => id !== leader?.id) as [string, string];
    }

    /** Sends writes until the running nodes have these samples, and returns their metrics. */
    async function metricsWith(samples: readonly string[]): Promise<string[]> {
      const nodes = world.cluster.nodes.filter(({ state }) => state === 'running');
      let texts: string[] = [];
      const isShown = await poll(async () => {
        await world.request(nodes[0]?.id ?? '', { op: 'set', key: '/probe', value: '', timeout: 300 });
        texts = await Promise.all(nodes.map(({ httpAddress = '' }) => scrape(httpAddress)));
        const lines = texts.join('').split('\n');
        return samples.every(sample => lines.includes(sample));
      }, 90_000);
      expect(isShown, `the metrics have ${samples.join(', ')}`).to.equal(true);
      return texts;
    }

    function expectOnly(texts: string[], alerts: readonly string[]): void {
      expectAlerts(directory, texts, [...alerts, ...alertsOfThisDisk()]);
    }

    it('a paused follower fires RaftlineMemberUnresponsive', async () => {
      const [pausedId] = await findFollowers();
      // The followers may have exchanged votes. If the receipt for one is missing, their connection is closed too.
      await sleep(PEER_RECEIPT_TIMEOUT_MS / 2);
      world.node(pausedId).pause();
      const samples = [`raftline_member_active{member="${pausedId}"} 0`];
      expectOnly(await metricsWith(samples), ['RaftlineMemberUnresponsive']);
    });

    it('a cluster without a leader fires an alert', async () => {
      await Promise.all((await findFollowers()).map(id => world.node(id).kill()));
      expectOnly(await metricsWith(['raftline_has_leader 0']), ['RaftlineNoLeader', 'RaftlineMemberAway']);
    });

    it('a node whose watchers lack changes fires RaftlineNodeBehind', async () => {
      const [id] = await findFollowers();
      await world.disks.setFaults(id, { full: true });
      const watcher = await LineClient.connect(world.node(id).address);
      await watcher.request({ op: 'watch', prefix: '/probe' });
      const texts = await metricsWith(['raftline_behind 1']);
      await Promise.all([watcher.close(), world.disks.setFaults(id, {})]);
      const behind = texts.map((text, node) => ({
        series: `raftline_behind{job="config",instance="n${node + 1}"}`,
        values: `${metric(text, 'raftline_behind')}x${HOURS * 60}`,
      }));
      evaluateRules(directory, behind, ['RaftlineNodeBehind']);
    });

    it('stalled disks fire per-node alerts, and a commit alert once the majority is lost', async () => {
      const alerts = ['RaftlineNodeStalled', 'RaftlineMemberStuck', 'RaftlineNeedsAttention'];
      const [first, second] = await findFollowers();
      await world.disks.setFaults(first, { stalled: true });
      const oneStalled = await metricsWith([
        `raftline_member_stuck{member="${first}"} 1`,
        'raftline_stalled{kind="disk"} 1',
      ]);
      await world.disks.setFaults(second, { stalled: true });
      const bothStalled = await metricsWith(['raftline_stalled{kind="commit"} 1']);
      await Promise.all([first, second].map(id => world.disks.setFaults(id, {})));
      expectOnly(oneStalled, alerts);
      expectOnly(bothStalled, [...alerts, 'RaftlineCommitsStalled']);
    });
  });

  it('RaftlineBackupMissing fires if the only backup failed before it was complete', async () => {
    const [node] = (await startAll(1)) as [RunningNode];
    let text = '';
    await eventually('the cluster counts backups', async () => {
      text = await scrape(node.httpAddress ?? '');
      return metric(text, 'raftline_last_backup_timestamp_seconds') === 0;
    });
    const { status } = await raftline(['backup', '/dev/full', '--address', node.address]);
    expect(status).to.equal(2);
    text = await scrape(node.httpAddress ?? '');
    expectAlerts(directory, [text], ['RaftlineBackupMissing', ...alertsOfThisDisk()]);
  });

  it('a certificate that expires soon fires an alert, and marks the node as needing attention', async () => {
    const authority = await issueCertificate('authority', { isAuthority: true, to: 300 });
    const nodeCertificate = await issueCertificate('n1', { issuer: authority, nodes: ['n1'], to: 5 });
    const files = { cert: nodeCertificate.cert, key: nodeCertificate.key, ca: authority.cert };
    for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text);
    const [cert, key, ca] = ['cert', 'key', 'ca'].map(name => join(directory, name)) as [
      string,
      string,
      string,
    ];
    const [node] = (await startAll(1, { security: new Security('n1', { tls: { cert, key, ca } }) })) as [
      RunningNode,
    ];
    let text = '';
    await eventually('the cluster counts backups', async () => {
      text = await scrape(node.httpAddress ?? '', authority.cert);
      return metric(text, 'raftline_last_backup_timestamp_seconds') === 0;
    });
    const args = ['backup', join(directory, 'backup'), '--address', node.address];
    const tls = ['--tls-ca', ca, '--tls-cert', cert, '--tls-key', key];
    const { status, err } = await raftline([...args, ...tls]);
    expect({ status, err }).to.deep.equal({ status: 0, err: '' });
    text = await scrape(node.httpAddress ?? '', authority.cert);
    expect(text).to.match(/^raftline_certificate_expiry_timestamp_seconds\{certificate="authority",/m);
    expectAlerts(
      directory,
      [text],
      ['RaftlineCertificateEnds', 'RaftlineNeedsAttention', ...alertsOfThisDisk()],
    );
  });

  /** Starts a node process, and resolves with its addresses. `script` can prepare its data directory. */
  async function serve(script: string, nodeFlags: readonly string[] = []) {
    const [port] = await freePorts(1);
    const address = `127.0.0.1:${port}`;
    const data = join(directory, 'data');
    const flags = ['--data', data, '--nodes', `n1=${address}`, '--http', '127.0.0.1:0'];
    const command = [process.execPath, ...nodeFlags, PROGRAM, 'serve', ...flags];
    const [program = '', ...args] =
      script === '' ? command : ['unshare', '--mount', 'sh', '-ec', `${script}; exec "$@"`, 'sh', ...command];
    const child = spawn(program, args, { stdio: ['ignore', 'pipe', 'ignore'] });
    const exited = new Promise(resolve => child.once('exit', resolve));
    running.push({
      close: () => {
        child.kill('SIGKILL');
        return exited;
      },
    });
    let output = '';
    child.stdout.on('data', chunk => {
      output += chunk;
    });
    let http = '';
    await eventually(
      () => `the node listens: ${output}`,
      () => {
        [, http = ''] = /for HTTP on (\S+)/.exec(output) ?? [];
        return http !== '';
      },
    );
    return { address, http };
  }

  full.it('a disk that is nearly full fires one alert', async function () {
    const data = join(directory, 'data');
    const mount = `mkdir -p ${data}; mount -t tmpfs -o size=32m none ${data}`;
    if (spawnSync('unshare', ['--mount', 'sh', '-ec', mount]).status !== 0) {
      skip(this, 'needs the right to mount a small disk');
    }
    const node = await serve(`${mount}; head -c 30m /dev/zero > ${data}/other`);
    await backUp(node);
    expectAlerts(directory, [await scrape(node.http)], ['RaftlineDiskNearlyFull']);
  });

  full.it('a heap that is nearly full fires one alert', async () => {
    const node = await serve('', ['--max-old-space-size=96']);
    await backUp(node);
    const client = await LineClient.connect(node.address);
    let text = '';
    for (let key = 0, share = 0; share < 0.58; key += 1) {
      const { ok } = await client.request({ op: 'set', key: `/large/${key}`, value: 'x'.repeat(500_000) });
      text = await scrape(node.http);
      share =
        Number(metric(text, 'raftline_heap_used_bytes')) / Number(metric(text, 'raftline_heap_limit_bytes'));
      if (!ok) break; // the memory is full
    }
    await client.close();
    // The last value may have filled the memory.
    const memoryFullAlerts = metric(text, 'raftline_needs_attention') === 1 ? ['RaftlineNeedsAttention'] : [];
    expectAlerts(directory, [text], ['RaftlineHeapNearlyFull', ...memoryFullAlerts, ...alertsOfThisDisk()]);
  });

  full.it('a heap that is too small for the data of another node fires one alert', async () => {
    const node = await serve('', ['--max-old-space-size=96']);
    await backUp(node);
    const text = await scrape(node.http);
    const larger = text
      .replace(/^(raftline_(heap_limit|memory_free)_bytes) .*/gm, '$1 1000000000')
      .replace(/^(raftline_memory_bytes\{account="keys"\}) .*/m, '$1 70000000');
    expectAlerts(directory, [text, larger], ['RaftlineHeapTooSmall', ...alertsOfThisDisk()]);
  });
});
