import { spawnSync } from 'node:child_process';
import { chownSync, existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '../../lab/cluster/poll.ts';
import { Daemon } from '../bench/processes.ts';
import { freePorts } from '../shared/free-ports.ts';
import { type CompatCase, MissingDependencyError, runForLines } from './compat-case.ts';

/** The version of Patroni that is installed, with what it needs for etcd. */
const PACKAGES = ['patroni[etcd3]==4.1.5', 'psycopg[binary]'];
/** The lowest leader TTL that Patroni accepts. */
const LEADER_TTL_SECONDS = 20;
/** The timeout for a failover or a database copy, in milliseconds. */
const FAILOVER_TIMEOUT_MS = 120_000;
const STATEMENT_TIMEOUT_MS = 20_000;
const PASSWORD = 'compat';

/** Patroni's response to `GET /cluster`. */
interface Cluster {
  readonly members: readonly { readonly name: string; readonly role: string; readonly state: string }[];
}

/** Two PostgreSQL servers, whose leader Patroni chooses. */
export const patroni: CompatCase = {
  name: 'patroni',
  description: 'Patroni with two PostgreSQL nodes: bootstrap, switchover, and a leader that is killed',
  prepare() {
    const binaries = findPostgres();
    const binDir = installPatroni();
    const user = unprivilegedUser();
    return {
      run: async ({ endpoints }, directory) => {
        const makeOwnedDirectory = (path: string) => {
          mkdirSync(path, { recursive: true, mode: 0o700 });
          if (user !== undefined) chownSync(path, user.uid, user.gid);
          return path;
        };
        const ports = await freePorts(4);
        const nodes = ['one', 'two'].map((name, index) => {
          const nodeDir = makeOwnedDirectory(join(directory, name));
          const [api, database] = [ports[2 * index] ?? 0, ports[2 * index + 1] ?? 0];
          const settings = settingsOf({ name, nodeDir, api, database, binaries, endpoints });
          const file = join(nodeDir, 'patroni.json'); // JSON is YAML, too
          writeFileSync(file, JSON.stringify(settings));
          if (user !== undefined) chownSync(file, user.uid, user.gid);
          const log = join(directory, `${name}.log`);
          const daemon = new Daemon(join(binDir, 'patroni'), [file], { ...user, cwd: nodeDir, log });
          return { name, dir: nodeDir, api, database, file, daemon };
        });
        type Node = (typeof nodes)[number];

        const fetchCluster = async ({ api }: Node): Promise<Cluster> => {
          const response = await fetch(`http://127.0.0.1:${api}/cluster`);
          return (await response.json()) as Cluster;
        };
        const waitUntilLeads = (leader: Node, replicas: number) =>
          until(
            `${leader.name} leads with ${replicas} replicas`,
            async () => {
              const { members } = await fetchCluster(leader);
              const isLeader = members.some(
                ({ name, role, state }) => name === leader.name && role === 'leader' && state === 'running',
              );
              const streaming = members.filter(({ state }) => state === 'streaming');
              if (!isLeader || streaming.length !== replicas) return false;
              // A new leader accepts writes only a moment later.
              return (await sql(leader, 'SELECT pg_is_in_recovery()')) === 'f';
            },
            FAILOVER_TIMEOUT_MS,
          );
        const sql = async ({ database }: Node, statement: string): Promise<string> => {
          const connectionString = `host=127.0.0.1 port=${database} user=postgres dbname=postgres connect_timeout=5`;
          const args = ['-X', '-A', '-t', '-q', '-v', 'ON_ERROR_STOP=1', '-c', statement, connectionString];
          const env = { PGPASSWORD: PASSWORD };
          return (
            await runForLines(join(binaries, 'psql'), args, { env, timeout: STATEMENT_TIMEOUT_MS })
          ).join(' ');
        };
        const describeRowCount = async (node: Node) =>
          `${node.name} has ${await sql(node, 'SELECT count(*) FROM t')} rows`;
        const waitForRows = (node: Node, count: number) => {
          const hasRows = async () => (await describeRowCount(node)).includes(`${count}`);
          return until(`${node.name} has all rows`, hasRows, FAILOVER_TIMEOUT_MS);
        };

        const [first, second] = nodes as [Node, Node];
        const result: string[] = [];
        try {
          await first.daemon.start();
          await waitUntilLeads(first, 0);
          await second.daemon.start();
          await waitUntilLeads(first, 1);
          result.push('bootstrap: one leads, two streams from it');
          await sql(first, 'CREATE TABLE t AS SELECT generate_series(1, 100) AS n');

          const switchover = await fetch(`http://127.0.0.1:${first.api}/switchover`, {
            method: 'POST',
            body: JSON.stringify({ leader: 'one', candidate: 'two' }),
          });
          result.push(`switchover: ${switchover.status} ${await switchover.text()}`);
          await waitUntilLeads(second, 1);
          result.push(await describeRowCount(second));
          await sql(second, 'INSERT INTO t SELECT generate_series(101, 200)');
          await waitForRows(first, 200);

          const postmaster = Number(
            readFileSync(join(second.dir, 'data', 'postmaster.pid'), 'utf8').split('\n')[0],
          );
          await second.daemon.kill();
          process.kill(postmaster, 'SIGKILL');
          await waitUntilLeads(first, 0);
          result.push(`the leader is killed: one leads, ${await describeRowCount(first)}`);
          await sql(first, 'INSERT INTO t SELECT generate_series(201, 300)');
          await second.daemon.start();
          await waitUntilLeads(first, 1);
          await waitForRows(second, 300);
          result.push(`two is back: ${await describeRowCount(second)}`);

          const patronictl = async (command: string): Promise<Record<string, string>[]> => {
            const args = ['-c', first.file, command, '--format', 'json'];
            const lines = await runForLines(join(binDir, 'patronictl'), args, {
              timeout: STATEMENT_TIMEOUT_MS,
            });
            return JSON.parse(lines.join(''));
          };
          for (const { Member, Role, State } of await patronictl('list'))
            result.push(`patronictl list: ${Member} ${Role} ${State}`);
          const changes = await patronictl('history');
          result.push(`patronictl history: ${changes.map(change => change['New Leader']).join(', ')}`);
          return result;
        } finally {
          // Stop the replica first, to avoid another failover.
          for (const { daemon } of [second, first]) await daemon.stop();
        }
      },
    };
  },
};

interface NodeSettings {
  readonly name: string;
  readonly nodeDir: string;
  readonly api: number;
  readonly database: number;
  readonly binaries: string;
  readonly endpoints: readonly string[];
}

function settingsOf({ name, nodeDir, api, database, binaries, endpoints }: NodeSettings): object {
  const password = { password: PASSWORD };
  return {
    scope: 'compat',
    name,
    restapi: { listen: `127.0.0.1:${api}`, connect_address: `127.0.0.1:${api}` },
    etcd3: { hosts: endpoints },
    bootstrap: {
      dcs: { ttl: LEADER_TTL_SECONDS, loop_wait: 1, retry_timeout: 3, postgresql: { use_pg_rewind: true } },
      initdb: [{ encoding: 'UTF8' }, { locale: 'C' }, 'data-checksums'],
    },
    postgresql: {
      listen: `127.0.0.1:${database}`,
      connect_address: `127.0.0.1:${database}`,
      data_dir: join(nodeDir, 'data'),
      bin_dir: binaries,
      pgpass: join(nodeDir, 'pgpass'),
      authentication: {
        superuser: { username: 'postgres', ...password },
        replication: { username: 'replicator', ...password },
        rewind: { username: 'rewinder', ...password },
      },
      pg_hba: ['host all all 127.0.0.1/32 md5', 'host replication replicator 127.0.0.1/32 md5'],
      parameters: { unix_socket_directories: '', shared_buffers: '16MB', max_connections: 20 },
    },
  };
}

/** The directory with PostgreSQL's binaries: the newest of Debian's, or one on PATH. */
function findPostgres(): string {
  const debian = '/usr/lib/postgresql';
  const versions = existsSync(debian) ? readdirSync(debian).sort((a, b) => Number(b) - Number(a)) : [];
  const directories = [
    ...versions.map(version => join(debian, version, 'bin')),
    ...(process.env.PATH ?? '').split(':'),
  ];
  const needed = ['postgres', 'initdb', 'pg_ctl', 'pg_basebackup', 'pg_rewind', 'psql'];
  const result = directories.find(directory => needed.every(name => existsSync(join(directory, name))));
  if (result === undefined)
    throw new MissingDependencyError('PostgreSQL, such as the package postgresql of Debian');
  return result;
}

/** Installs Patroni in a virtual environment, once. Returns its bin directory. */
function installPatroni(): string {
  const home = join(import.meta.dirname, '../../.raftline/patroni');
  const binDir = join(home, 'bin');
  if (existsSync(join(binDir, 'patroni'))) return binDir;
  console.error('installing Patroni with pip, once: this can take a minute');
  // Prefer the system's Python, since another user must be able to run it.
  const python = existsSync('/usr/bin/python3') ? '/usr/bin/python3' : 'python3';
  for (const [command, args] of [
    [python, ['-m', 'venv', home]],
    [join(binDir, 'pip'), ['install', '--quiet', ...PACKAGES]],
  ] as const) {
    const { status, stderr, error } = spawnSync(command, args, { encoding: 'utf8' });
    if (status !== 0)
      throw new MissingDependencyError(
        `Python 3 with venv and network access to install Patroni: ${error?.message ?? stderr}`,
      );
  }
  return binDir;
}

/** The user to run PostgreSQL as, since it refuses to run as root. Undefined if this process is not root. */
function unprivilegedUser(): { readonly uid: number; readonly gid: number } | undefined {
  if (process.getuid?.() !== 0) return undefined;
  for (const name of ['postgres', 'nobody']) {
    const [uid, gid] = ['-u', '-g'].map(flag => {
      const { status, stdout } = spawnSync('id', [flag, name], { encoding: 'utf8' });
      return status === 0 ? Number(stdout) : undefined;
    });
    if (uid !== undefined && gid !== undefined) return { uid, gid };
  }
  throw new MissingDependencyError('a user that is not root, since PostgreSQL refuses to run as root');
}
