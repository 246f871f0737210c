import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { long, RUNS_LONG_TESTS, sample, slow } from '../shared/long.ts';
import { skip } from '../shared/skip.ts';
import { TestCluster } from '../shared/test-cluster.ts';

const directory = join(import.meta.dirname, '../../examples/');

/** The expected output of each example, line by line. */
const EXAMPLES: Readonly<Record<string, readonly (string | RegExp)[]>> = {
  'configuration.js': ['level info', 'level info -> debug', 'level debug'],
  'election.js': ['leader one', 'leader two with a higher fence: true', 'leader null'],
  'lead.js': ['leads, time 1', 'has lost it', 'leads, time 2'],
  'leases.js': ['online: yes lease held: true', 'online: null lease held: false'],
  'limits.js': ['served 3', 'refused 7'],
  'lock.js': [
    /^worker \d counted to 1, lock held: true$/,
    /^worker \d counted to 2, lock held: true$/,
    /^worker \d counted to 3, lock held: true$/,
    'count 3',
  ],
  'once.js': ['the report is made here', 'instances that have made it: 1'],
  'services.js': ['one 10.0.0.1:80 a', 'two 10.0.0.2:80 -', "[ 'two' ]"],
  'transactions.js': ['/example/accounts/ann 30', '/example/accounts/bob 70'],
  'watch.js': [
    'now /example/watch/color=red',
    'set /example/watch/color green',
    'set /example/watch/size 7',
    'remove /example/watch/color ',
  ],
};

/**
 * The expected output of each shell script. They run concurrently and only once, since other tests cover what they
 * show.
 */
const SCRIPTS: Readonly<Record<string, readonly string[]>> = {
  'apply.sh': ['pageSize: 50'],
  'backup.sh': ['the backup is whole'],
  'certificate.sh': ['the copy is the same'],
  'edit.sh': ['/example/edit/site.conf is set', 'listen 8080;'],
  'environment.sh': ['connecting to db.example:5432'],
  'folder.sh': [
    '0 keys imported, 2 keys unchanged',
    'extra\t/example/folder/log.properties\t"level=info\\n"\t',
    '0 keys imported, 1 key unchanged, 1 key removed',
    '0 files written, 1 file unchanged',
  ],
  'health.sh': ['web-1\t10.0.0.5:80', 'none is left'],
  'leader.sh': ['machine 1 leads', 'nobody leads'],
  'limit.sh': ['1 is served', '2 is served', '3 is served', '4 is refused'],
  'migrate.sh': ['/example/consul/app/db\tpostgres', '/example/etcd/app/db\tmysql'],
  'mirror.sh': ['1 key compared: equal'],
  'move.sh': ['/example/final/db', '/example/final/port'],
  'once.sh': ['the report is made by machine 1'],
  'presence.sh': ['it has not been heard of for 2 seconds'],
  'reload.sh': ['info', 'debug'],
  'render.sh': ['nginx -s reload', 'listen 80;', 'upstream 10.0.0.1:80;', 'upstream 10.0.0.2:80;'],
  'restart.sh': ['level info', 'level debug'],
  'settings.sh': ['db.example', 'db:', '  host: db.example', '  version: "16.10"'],
  'staging.sh': [
    '--- /example/staging/',
    '+++ /example/production/',
    '~ db: db.staging -> db.production',
    '~ pageSize: 50 -> 20',
    '/example/production/db\tdb.production',
    '/example/production/pageSize\t50',
  ],
  'traefik.sh': [
    'http:',
    '  services:',
    '    web:',
    '      loadBalancer:',
    '        servers:',
    '          - url: http://10.0.0.5:80',
    '          - url: http://10.0.0.6:80',
  ],
  'undo.sh': ['max 100'],
  'yesterday.sh': ['pg'],
};

describe('the examples', function () {
  this.timeout(300_000).slow(10_000);
  const cluster = TestCluster.forSuite({ nodes: RUNS_LONG_TESTS ? 3 : 1 });

  async function outputOf(command: string, args: readonly string[]) {
    const env = { ...process.env, RAFTLINE_ADDRESS: cluster.addresses.join(',') };
    const child = spawn(command, args, { env, timeout: 120_000 });
    let output = '';
    let errors = '';
    child.stdout.on('data', chunk => {
      output += chunk;
    });
    child.stderr.on('data', chunk => {
      errors += chunk;
    });
    const [status] = await once(child, 'close');
    return { status, errors, lines: output.split('\n').slice(0, -1) };
  }

  it('every example has a test', () => {
    const others = [
      'address.js',
      'alerts.yaml',
      'bin',
      'clients',
      'config-in-git',
      'cron.js',
      'deploy',
      'flag-provider.js',
      'grafana.json',
      'starters',
      'testing',
    ];
    const files = readdirSync(directory).filter(file => !others.includes(file));
    expect(files.sort()).to.deep.equal([...Object.keys(EXAMPLES), ...Object.keys(SCRIPTS)].sort());
  });

  long.it('the shell examples print what is expected', async function () {
    if (process.platform === 'win32') skip(this, 'does not run on Windows'); // they need a Unix shell
    const scripts = sample(Object.entries(SCRIPTS), 6);
    const files = scripts.map(([file]) => file);
    const results: Record<string, object> = {};
    const runNext = async () => {
      for (let file = files.pop(); file !== undefined; file = files.pop())
        results[file] = await outputOf(join(directory, file), []);
    };
    await Promise.all([runNext(), runNext(), runNext()]);
    for (const [file, lines] of scripts)
      expect(results[file], file).to.deep.equal({ status: 0, errors: '', lines });
  });

  for (const [index, [file, lines]] of sample(Object.entries(EXAMPLES), 4).entries()) {
    slow.orLong(index !== 0)(`${file} prints what is expected, also when it is run again`, async () => {
      for (let n = 0; n < 2; n += 1) {
        const { lines: found, ...end } = await outputOf(process.execPath, [join(directory, file)]);
        expect(end, found.join('\n')).to.deep.equal({ status: 0, errors: '' });
        expect(found).to.have.length(lines.length);
        for (const [index, line] of lines.entries()) {
          if (typeof line === 'string') expect(found[index]).to.equal(line);
          else expect(found[index]).to.match(line);
        }
      }
    });
  }
});
