import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { hostname, tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { freeAddress } from '../../../../tools/shared/free-ports.ts';
import { eventually } from '../../../shared/cluster.ts';
import { long, slow } from '../../../shared/long.ts';
import { isAlive, PROGRAM, Program, type RunOptions } from '../../../shared/program.ts';
import { collect } from '../../../shared/scripted-server.ts';
import { now, simulated, simulation } from '../../../shared/simulated.ts';
import { skip } from '../../../shared/skip.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

const linesOf = (text: string) => text.split('\n').slice(0, -1);

describe(
  'the transaction, watch, lease, lock, election and service commands',
  simulated(() => {
    const cluster = TestCluster.forSuite();
    const run = (args: readonly string[], { input }: RunOptions = {}) =>
      cluster.launch(...args).finish(input);
    const startCommand = (...args: string[]) => cluster.launch(...args);

    describe('add', () => {
      slow.it('add prints the new number, and rejects text that is not a number', async () => {
        expect(await run(['add', '/add/a'])).to.deep.equal({ status: 0, out: '1\n', err: '' });
        expect((await run(['add', '/add/a', '-3', '--quiet'])).out).to.equal('-2\n');
        expect(JSON.parse((await run(['add', '/add/a', '10', '--json'])).out)).to.include({ value: '8' });
        await run(['add', '/add/b', '--ttl', '600']);
        expect(JSON.parse((await run(['get', '/add/b', '--json'])).out)).to.have.property('lease');
        const rejected = await run(['add', '/add/a', '1.5']);
        expect(rejected).to.include({ status: 2, out: '' });
        expect(rejected.err).to.include('BY must be an integer');
        await run(['set', '/add/a', 'text']);
        const text = await run(['add', '/add/a']);
        expect(text).to.include({ status: 2, out: '' });
        expect(text.err).to.include('cannot add to /add/a: its value is not an integer');
      });
    });

    describe('lock --once', () => {
      const runOnce = (...args: string[]) => run(['lock', 'migrate', ...args, '--', 'true']);
      const leaseOf = async (id: string) => (await cluster.client().get(`/once/migrate/${id}`)).lease;

      it('refuses an id without a time, and a --keep that it cannot use', async () => {
        const refusals = [
          [['--once', 'v41'], 'add --keep forever'],
          [['--once', 'v41', '--keep', '0'], '--keep must be a duration'],
          [['--once', 'v41', '--keep', 'always'], '--keep must be a duration'],
          [['--keep', '1d'], '--keep requires --once'],
        ] as const;
        for (const [args, message] of refusals) {
          const { status, err } = await runOnce(...args);
          expect(status, err).to.equal(2);
          expect(err).to.include(message);
        }
        expect(await cluster.client().get('/once/migrate/v41')).to.include({ value: null });
      });

      slow.it('without --keep, the record of a finished run does not expire', async () => {
        const id = '20270108120000_add_users';
        expect(await runOnce('--once', id)).to.include({ status: 0 });
        expect((await cluster.client().get(`/once/migrate/${id}`)).value).to.match(/^done /);
        expect(await leaseOf(id)).to.equal(undefined);
      });

      slow.it('records the run for the time of --keep, or forever', async () => {
        expect(await runOnce('--once', 'v42', '--keep', '7d')).to.include({ status: 0 });
        const lease = Number(await leaseOf('v42'));
        const { leases } = await cluster.client().request('leases', { lease });
        expect(leases).to.have.nested.property('[0].ttl', 7 * 86_400);
        expect(await runOnce('--once', 'v43', '--keep', 'forever')).to.include({ status: 0 });
        expect((await cluster.client().get('/once/migrate/v43')).value).to.match(/^done /);
        expect(await leaseOf('v43')).to.equal(undefined);
      });
    });

    describe('txn', () => {
      slow.it(
        'txn prints the results of a transaction, and exits with 1 if its conditions fail',
        async () => {
          await run(['set', '/txn/a', '1']);
          const input = JSON.stringify({
            if: { key: '/txn/a', value: '1' },
            then: [
              { op: 'set', key: '/txn/a', value: '2' },
              { op: 'get', key: '/txn/a' },
            ],
            else: [{ op: 'get', key: '/txn/a' }],
          });
          const done = await run(['txn'], { input });
          expect(done, done.err).to.include({ status: 0, err: '' });
          const [set, get] = done.out.split('\n').map(line => (line === '' ? {} : JSON.parse(line)));
          expect(set).to.have.property('mod');
          expect(get).to.include({ key: '/txn/a', value: '2' });
          expect((await run(['txn', '-'], { input: '{"then":[]}' })).status).to.equal(0);
          const failed = await run(['txn', input]);
          expect(failed.status).to.equal(1);
          expect(JSON.parse(failed.out)).to.include({ value: '2' });
          expect(failed.err).to.include('the conditions do not hold; "else" was done');
          const line = JSON.parse((await run(['txn', input, '--json'])).out);
          expect(line).to.include({ ok: true, succeeded: false });
        },
      );

      it('txn reads UTF-8 and UTF-16 files with Windows line ends', async () => {
        const text = '\ufeff{\r\n"then":[{"op":"set","key":"/txn/saved","value":"ä"}]\r\n}';
        for (const input of [Buffer.from(text), Buffer.from(text, 'utf16le')])
          expect((await run(['txn'], { input })).status).to.equal(0);
        expect((await run(['get', '/txn/saved'])).out).to.equal('ä\n');
      });

      it('an invalid transaction is rejected with its position and the reason', async () => {
        for (const [input, message] of [
          ['{', 'invalid JSON at character 2'],
          ['{\n"then": [1,]\n}', 'invalid JSON at line 2, character 11: trailing comma'],
          [Buffer.from('{"é":1}', 'latin1'), 'standard input has bytes that are not UTF-8'],
          ['[]', 'an object with "then"'],
          ['{"op":"set"}', 'not the operation "set": wrap it as {"then":[{"op":…}]}'],
          ['{"than":[]}', 'did you mean "then"?'],
          ['{}', 'requires "then"'],
        ] as const) {
          const { status, err } = await run(['txn'], { input });
          expect(status, String(input)).to.equal(2);
          expect(err).to.include(message);
        }
      });
    });

    describe('watch', () => {
      slow.it('watch prints one line per event, starting at a given revision, until Ctrl-C', async () => {
        const { mod } = JSON.parse((await run(['set', '/w/a', 'x\ny', '--json'])).out);
        const watch = startCommand('watch', '/w/', '--from', String(mod));
        await eventually('the past event is printed', () => linesOf(watch.output).length === 1);
        await run(['set', '/w/b', '2']);
        await run(['set', '/elsewhere', '']);
        await run(['remove', '/w/', '--prefix']);
        await eventually('all events are printed', () => linesOf(watch.output).length === 4);
        watch.kill('SIGINT');
        expect(await watch.exit).to.deep.equal({ status: 0, signal: null });
        expect(linesOf(watch.output).map(line => line.split('\t').slice(1))).to.deep.equal([
          ['set', '/w/a', '"x\\ny"'],
          ['set', '/w/b', '2'],
          ['remove', '/w/a'],
          ['remove', '/w/b'],
        ]);
        expect(linesOf(watch.output)[2]?.split('\t')[0]).to.equal(linesOf(watch.output)[3]?.split('\t')[0]);
        expect(linesOf(watch.errors)).to.deep.equal([]);
      });

      slow.it('watch --json prints events as JSON, and continues when the leader is killed', async () => {
        const [leader = '', ...others] = await cluster.idsFromLeader();
        const addresses = [leader, ...others].map(id => cluster.node(id).address).join(',');
        const { mod } = JSON.parse((await run(['set', '/wj/a', '1', '--json'])).out);
        const watch = startCommand('watch', '/wj/', '--json', '--from', String(mod), '--address', addresses);
        await eventually('the watch has started', () => linesOf(watch.output).length === 1);
        expect(JSON.parse(linesOf(watch.output)[0] ?? '')).to.include({
          rev: mod,
          type: 'set',
          key: '/wj/a',
          value: '1',
        });
        cluster.node(leader).kill();
        await eventually(
          'the cluster accepts writes',
          async () => (await run(['set', '/wj/b', '2'])).status === 0,
        );
        await eventually('the event is printed', () => linesOf(watch.output).length >= 2);
        expect(JSON.parse(linesOf(watch.output)[1] ?? '')).to.include({ key: '/wj/b' });
      });

      it('watch --cluster prints each new leader', async () => {
        const [leader = ''] = await cluster.idsFromLeader();
        const watch = startCommand('watch', '--cluster');
        const leaders = () =>
          linesOf(watch.output)
            .filter(line => line.startsWith('leader\t'))
            .map(line => line.split('\t')[1]);
        await eventually('the leader is printed', () => leaders().at(-1) === leader);
        expect(linesOf(watch.output).findLast(line => line.startsWith('leader\t'))).to.match(
          /^leader\tn\d\t127\.0\.0\.1:\d+\tterm \d+$/,
        );
        const to = cluster.ids.find(id => id !== leader) ?? '';
        expect(await run(['transfer-leader', to])).to.include({ status: 0 });
        await eventually('the next leader is printed', () => leaders().at(-1) === to);
      });

      it('watch reports invalid arguments, and exits with 3 if no node responds', async () => {
        for (const [args, message] of [
          [['watch'], 'missing argument PREFIX'],
          [['watch', '/a', '--cluster'], '--cluster cannot be combined'],
          [['watch', '/a', '--from', '0'], 'at least 1'],
        ] as const) {
          const { status, err } = await run(args);
          expect(status).to.equal(2);
          expect(err).to.include(message);
        }
        const { status, err } = await run(['watch', '/a', '--address', await freeAddress()]);
        expect(status).to.equal(3);
        expect(err).to.include('no node is reachable');
      });
    });

    describe('lease', () => {
      slow.it('the commands lease grant, renew, list and revoke manage a lease', async () => {
        const granted = await run(['lease', 'grant', '60']);
        expect(granted.out).to.match(/^lease \d+, 60 s\n$/);
        const [, id = ''] = /^lease (\d+)/.exec(granted.out) ?? [];
        await run(['set', '/lease/a', '1', '--lease', id]);
        expect((await run(['lease', 'renew', id])).out).to.equal(`lease ${id} is renewed, 60 s\n`);
        expect((await run(['lease', 'list'])).out).to.match(
          new RegExp(`^${id}\t60 s\t\\d+ s left\t1 key$`, 'm'),
        );
        expect((await run(['lease', 'revoke', id])).out).to.equal(`lease ${id} is revoked\n`);
        expect((await run(['get', '/lease/a'])).status).to.equal(1);
        const renewal = await run(['lease', 'renew', id]);
        expect(renewal.status).to.equal(1);
        expect(renewal.err).to.include('(LEASE_NOT_FOUND)');
      });

      it('invalid lease arguments are rejected with the reason', async () => {
        for (const [args, message] of [
          [['lease', 'grnat', '5'], 'did you mean grant?'],
          [['lease', 'grant'], 'missing argument TTL'],
          [['lease', 'renew', 'x'], 'ID must be a non-zero 64-bit integer'],
          [['set', '/a', 'b', '--lease', '0'], '--lease must be a non-zero 64-bit integer'],
          [['lease', 'list', '7'], 'takes no arguments'],
        ] as const) {
          const { status, err } = await run(args);
          expect(status, args.join(' ')).to.equal(2);
          expect(err).to.include(message);
        }
      });
    });

    describe('lock', () => {
      long.it(
        'lock --wait fails after that time if another client holds the lock, and at once with 0',
        async () => {
          const ran = cluster.path('ran');
          const lockOnce = (...flags: string[]) =>
            run(['lock', 'once', '--json', ...flags, '--', 'touch', ran]);
          expect(await lockOnce('--wait', '0')).to.deep.equal({ status: 0, out: '', err: '' });
          rmSync(ran);
          await cluster.client().lock('once');
          for (const seconds of [0, 2]) {
            const startedAt = now();
            const rejected = await lockOnce('--wait', String(seconds));
            expect(now() - startedAt).to.be.within(seconds * 1_000, seconds * 1_000 + 100);
            expect(rejected).to.include({ status: 75, out: '' });
            expect(rejected.err).to.include('held by');
          }
          expect(await lockOnce('--wait', '0', '--conflict-exit-code', '9')).to.include({
            status: 9,
            out: '',
          });
          expect(existsSync(ran)).to.equal(false);
        },
      );

      long.it(
        'Ctrl-C interrupts lock --once while it waits for a node to record the successful run',
        async () => {
          const ran = cluster.path('ran');
          const lock = cluster.launch(
            'lock',
            'untold',
            '--once',
            '2027-01-05',
            '--ttl',
            '60',
            '--',
            'touch',
            ran,
          );
          // Time stands still while the command runs, and its record then needs a while to reach a node.
          for (const id of cluster.ids) simulation().network.delay('cli', id, 200);
          await eventually('it has run', () => existsSync(ran));
          for (const id of cluster.ids) cluster.node(id).pause();
          await eventually('the command waits for a node', () => lock.errors.includes('waiting for a node'));
          lock.kill('SIGINT');
          expect(await lock.exit).to.deep.equal({ status: 130, signal: null });
          for (const id of cluster.ids) simulation().network.delay('cli', id, 0);
        },
      );

      long.it('lock does not report an unreachable cluster as a held lock', async () => {
        const [, ...others] = await cluster.idsFromLeader();
        for (const id of others) cluster.node(id).pause();
        const timedOutLock = await run(['lock', 'silent', '--wait', '1', '--', 'echo', 'never']);
        expect(timedOutLock).to.include({ status: 3, out: '' });
        expect(timedOutLock.err).to.match(/^raftline: lock silent at \S+: no response within 1 s/);
        const tryLock = await run([
          'lock',
          'silent',
          '--wait',
          '0',
          '--timeout',
          '500',
          '--',
          'echo',
          'never',
        ]);
        expect(tryLock).to.include({ status: 3, out: '' });
        expect(tryLock.err).not.to.include('it is held by');
      });
    });

    describe('export and import', () => {
      long.it('export leaves out keys with a lease, and reports how many', async () => {
        const client = cluster.client();
        await client.set('/copy/config', '1');
        await client.set('/copy/alive', '2', { lease: (await client.grant(60)).lease });
        const { out, err } = await run(['export', '/copy/']);
        expect(out).to.equal('{"key":"/copy/config","value":"1"}\n');
        expect(err).to.match(/^raftline: export: 1 key left out .*\n$/);
        const exported = await run(['export', '/copy/', '--leased']);
        expect(exported.out).to.match(/^\{"key":"\/copy\/alive","value":"2","lease":\d+\}\n.*config.*\n$/);
        await client.remove({ prefix: '/copy/' });
        const imported = await run(['import'], { input: exported.out });
        expect(imported).to.include({ status: 0, out: '1 key imported\n' });
        expect(imported.err).to.match(/^raftline: import: 1 key skipped .*\n$/);
        expect(await collect(client.list('/copy/'))).to.deep.equal(['/copy/config']);
      });
    });

    describe('elect', () => {
      slow.it('elect leads until Ctrl-C, and then the next candidate leads', async () => {
        const first = startCommand('elect', 'cli', 'one');
        await eventually('it leads', () => linesOf(first.output).length === 1);
        expect(linesOf(first.output)[0]).to.match(/^one leads cli, fence \d+$/);
        const second = startCommand('elect', 'cli', 'two', '--json');
        const client = cluster.client();
        await eventually(
          'the second candidate is queued',
          async () => (await collect(client.list('/elections/cli/'))).length === 2,
        );
        expect((await client.leader('cli'))?.value).to.equal('one');
        first.kill('SIGINT');
        expect(await first.exit).to.deep.equal({ status: 0, signal: null });
        await eventually('the next candidate is elected', () => linesOf(second.output).length === 1);
        expect(JSON.parse(linesOf(second.output)[0] ?? '')).to.include({ name: 'cli', value: 'two' });
        second.kill('SIGTERM');
        expect(await second.exit).to.deep.equal({ status: 0, signal: null });
      });

      long.it('elect exits with 3 before its lease can expire, if no node responds', async () => {
        const leader = startCommand('elect', 'silent', 'one', '--ttl', '60');
        await leader.waitForOutput(/leads/);
        const pausedAt = now();
        for (const id of cluster.ids) cluster.node(id).pause();
        await eventually(
          'it reports the loss',
          () => leader.errors.includes('the leadership is lost'),
          60_000,
        );
        expect(now() - pausedAt).to.be.below(60_000);
        expect(await leader.exit).to.deep.equal({ status: 3, signal: null });
      });

      slow.it('elect exits with 3 when the leadership is lost', async () => {
        const leader = startCommand('elect', 'lost', 'one', '--ttl', '60');
        await eventually('it leads', () => linesOf(leader.output).length === 1);
        const client = cluster.client();
        await client.remove((await client.leader('lost'))?.key ?? '');
        expect(await leader.exit).to.deep.equal({ status: 3, signal: null });
        expect(linesOf(leader.errors).join('\n')).to.include('the leadership is lost');
      });
    });

    describe('register and services', () => {
      long.it(
        'register announces an instance until Ctrl-C, and services lists and follows the instances',
        async () => {
          expect(await run(['services', 'cli'])).to.include({ status: 1, out: '' });
          const follow = startCommand('services', 'cli', '--watch');
          const firstInstance = startCommand(
            'register',
            'cli',
            'one',
            '10.0.0.1:80',
            '--meta',
            '{"zone":"a"}',
          );
          await eventually('the instance is registered', () => linesOf(firstInstance.output).length === 1);
          expect(linesOf(firstInstance.output)[0]).to.equal('one of cli is registered at 10.0.0.1:80');
          await eventually('the instance is reported as up', () => linesOf(follow.output).length === 1);
          expect((await run(['services', 'cli'])).out).to.equal('one\t10.0.0.1:80\t{"zone":"a"}\n');
          expect(JSON.parse((await run(['services', 'cli', '--json'])).out)).to.deep.equal({
            id: 'one',
            address: '10.0.0.1:80',
            meta: { zone: 'a' },
          });
          const other = startCommand('register', 'cli', 'one', 'elsewhere');
          await eventually('the replacement is reported', () => linesOf(firstInstance.errors).length === 1);
          expect(linesOf(firstInstance.errors)[0]).to.include(
            'one of cli was replaced by an instance at elsewhere',
          );
          other.kill('SIGINT');
          expect(await other.exit).to.deep.equal({ status: 0, signal: null });
          await eventually(
            'the instance is registered again',
            () => linesOf(firstInstance.output).length === 2,
          );
          expect(linesOf(firstInstance.output)[1]).to.equal(linesOf(firstInstance.output)[0]);
          firstInstance.kill('SIGINT');
          expect(await firstInstance.exit).to.deep.equal({ status: 0, signal: null });
          await eventually('the instance is reported as down', () => linesOf(follow.output).length === 5);
          follow.kill('SIGINT');
          expect(await follow.exit).to.deep.equal({ status: 0, signal: null });
          const up = 'up\tone\t10.0.0.1:80\t{"zone":"a"}';
          expect(linesOf(follow.output)).to.deep.equal([
            up,
            'up\tone\telsewhere',
            'down\tone',
            up,
            'down\tone',
          ]);
        },
      );

      slow.it('services --watch prints only the instances that have changed', async () => {
        const follow = startCommand('services', 'pair', '--watch');
        const client = cluster.client();
        for (const id of ['one', 'two']) {
          await client.register('pair', { id, address: 'a:1' });
          await follow.waitForOutput(new RegExp(id));
        }
        await follow.terminate();
        await client.close();
        expect(linesOf(follow.output)).to.deep.equal(['up\tone\ta:1', 'up\ttwo\ta:1']);
      });

      it('register rejects an invalid id or invalid metadata', async () => {
        const meta = await run(['register', 'cli', 'one', 'a', '--meta', '{']);
        expect(meta).to.include({ status: 2 });
        expect(meta.err).to.include('--meta is not JSON');
        const id = await run(['register', 'cli', 'one/two', 'a']);
        expect(id).to.include({ status: 2 });
        expect(id.err).to.include('or contain a /');
      });
    });

    describe('the prompt', () => {
      slow.it(
        'the prompt offers the coordination commands, except those that need the terminal',
        async () => {
          const input = [
            `txn '{"then":[{"op":"set","key":"/prompt/a","value":"1"}]}'`,
            'txn',
            'lock a -- ls',
            'get /prompt/a',
            '',
          ].join('\n');
          const { status, out, err } = await run(['repl'], { input });
          expect(status).to.equal(0);
          expect(out.split('\n').at(-2)).to.equal('1');
          expect(err)
            .to.include('txn: at the prompt, pass the transaction')
            .and.include('run it from a shell');
        },
      );
    });
  }),
);

describe('the child commands of lock, elect and register', function () {
  this.timeout(90_000).slow(15_000);
  const cluster = TestCluster.forSuite({ nodes: 1 });
  const processes: Pick<Program, 'kill'>[] = [];

  afterEach(() => {
    for (const child of processes.splice(0)) child.kill('SIGKILL');
  });

  const env = () => ({ RAFTLINE_ADDRESS: cluster.address('n1') });
  /** Runs a command, in a separate process if it starts a child that prints. */
  const run = (args: readonly string[]) =>
    args.includes('--') ? startCommand(...args).finish() : cluster.run(...args);

  function startCommand(...args: string[]): Program {
    const program = new Program(['--timeout', '60s', ...args], 'pipe', env());
    processes.push(program);
    return program;
  }

  long.it(
    'lock passes the fencing token to its command in the environment, and exits with the command’s status',
    async () => {
      const script = 'echo "$RAFTLINE_FENCE $RAFTLINE_LOCK_KEY $1"; exit 7';
      const { status, out, err } = await run(['lock', 'cli', '--', 'sh', '-c', script, 'sh', '--flag']);
      expect({ status, err }).to.deep.equal({ status: 7, err: '' });
      expect(out).to.match(/^\d+ \/locks\/cli\/\d+ --flag\n$/);
      expect((await run(['list', '/locks/cli/'])).out).to.equal('');
      expect((await cluster.run('lock', 'cli', '--', 'sh', '-c', 'kill -9 $$')).status).to.equal(128 + 9);
      const missing = await cluster.run('lock', 'cli', '--', '/no/such/command');
      expect(missing.status).to.equal(127);
      expect(missing.err).to.include('/no/such/command').and.include('cannot run');
      expect((await run(['lock', 'cli'])).status).to.equal(2);
      expect((await run(['lock', 'cli', 'ls'])).err).to.include('put the command after --');
    },
  );

  long.it(
    'lock waits for the previous holder, forwards signals, and releases when its command has exited',
    async () => {
      const script = 'trap "echo over; exit 5" TERM; echo in; while :; do sleep 0.05; done';
      const first = startCommand('lock', 'signal', '--', 'sh', '-c', script);
      await eventually('it runs', () => linesOf(first.output).includes('in'));
      const rejected = await run(['lock', 'signal', '--wait', '0', '--', 'echo', 'never']);
      expect(rejected).to.include({ status: 75, out: '' });
      expect(rejected.err).to.include(`held by ${hostname()} ${first.pid}`);
      const second = startCommand('lock', 'signal', '--', 'echo', 'mine');
      const client = cluster.client();
      await eventually(
        'the second command is queued',
        async () => (await collect(client.list('/locks/signal/'))).length === 2,
      );
      first.kill('SIGTERM');
      expect(await first.exit).to.deep.equal({ status: 5, signal: null });
      expect(linesOf(first.output)).to.deep.equal(['in', 'over']);
      expect(await second.exit).to.deep.equal({ status: 0, signal: null });
      expect(linesOf(second.output)).to.deep.equal(['mine']);
    },
  );

  // raftline gives its watchdog the process id before it handles any signal, so a forwarded signal shows that it has.
  const awaitWatchdog = `trap 'ready=1' HUP; kill -HUP $PPID; until [ -n "$ready" ]; do sleep 0.05; done`;
  for (const [trigger, script, stop] of [
    ['a signal', 'sleep 600 & echo $!; wait', 'SIGTERM'],
    ['its own end', 'sleep 600 & echo $!', undefined],
    [
      'kill -9 of raftline, before another may have the lock',
      `${awaitWatchdog}; sleep 600 & echo $!; wait`,
      'SIGKILL',
    ],
  ] as const) {
    long.it(`the child processes of a lock command are terminated at ${trigger}`, async () => {
      const name = `children-${stop}`;
      const lock = startCommand('lock', name, '--ttl', '60', '--', 'sh', '-c', script);
      await eventually('it runs', () => linesOf(lock.output).length === 1);
      if (stop !== undefined) lock.kill(stop);
      await eventually('the child process has exited', () => !isAlive(Number(linesOf(lock.output)[0])));
      const isHeld = (await run(['list', `/locks/${name}/`])).out !== '';
      if (stop === 'SIGKILL') expect(isHeld).to.equal(true);
      await lock.exit;
    });
  }

  long.it('Ctrl-C at a terminal reaches the command of a lock only once', async function () {
    if (spawnSync('script', ['-qec', 'true', '/dev/null']).status !== 0) {
      skip(this, 'there is no program that makes a terminal (script, of util-linux)');
    }
    const command = `trap 'echo told; told=1' INT; echo ready; while [ -z "$told" ]; do sleep 0.1; done; sleep 0.5; exit 9`;
    // `exec` replaces the shell, which would otherwise get Ctrl-C too. Not every shell does so by itself.
    const line = `exec "${process.execPath}" "${PROGRAM}" lock terminal -- sh -c "$COMMAND"`;
    const terminal = spawn('script', ['-qec', line, '/dev/null'], {
      env: { ...process.env, ...env(), COMMAND: command },
    });
    processes.push(terminal);
    let out = '';
    terminal.stdout.on('data', chunk => {
      out += chunk;
    });
    await eventually('it runs', () => out.includes('ready'));
    terminal.stdin.write('\x03');
    expect((await once(terminal, 'close'))[0], out).to.equal(9);
    expect(out.match(/told/g)).to.have.length(1);
  });

  long.it(
    'Ctrl-C stops the command and releases the lock, or removes a waiting client from the queue',
    async () => {
      const client = cluster.client();
      const queue = () => collect(client.list('/locks/leave/'));
      // With this TTL, a key disappears only if it is released. A command waits only a second for the confirmation.
      const startLock = (...argv: string[]) => startCommand('lock', 'leave', '--ttl', '600', '--', ...argv);
      const holder = startLock('sleep', '600');
      await eventually('the lock is held', async () => (await queue()).length === 1);
      const [key] = await queue();
      const waiting = ['SIGINT', 'SIGTERM'] as const;
      const programs = waiting.map(() => startLock('echo', 'never'));
      await eventually('two commands are queued', async () => (await queue()).length === 3);
      for (const [index, signal] of waiting.entries()) programs[index]?.kill(signal);
      const exits = await Promise.all(programs.map(({ exit }) => exit));
      expect(exits.map(({ status }) => status)).to.deep.equal([130, 143]);
      await eventually('both have left the queue', async () => (await queue()).length === 1);
      expect(await queue()).to.deep.equal([key]);
      holder.kill('SIGINT');
      expect(await holder.exit).to.deep.equal({ status: 130, signal: null });
      await eventually('the lock is released', async () => (await queue()).length === 0);
    },
  );

  long.it(
    'lock --once reruns its command until one run succeeds, and skips the command afterwards',
    async () => {
      const args = (script: string) => [
        'lock',
        'nightly',
        '--once',
        'day 1 of 2027',
        '--',
        'sh',
        '-c',
        script,
      ];
      const first = startCommand(...args('echo in; read -r _; exit 5'));
      await eventually('it runs', () => linesOf(first.output).includes('in'));
      const second = startCommand(...args('echo mine'));
      const waiting = startCommand(...args('echo never'));
      const client = cluster.client();
      const queue = () => collect(client.list('/locks/once/nightly/'));
      await eventually('the other commands are queued', async () => (await queue()).length === 3);
      waiting.kill('SIGTERM');
      expect(await waiting.exit).to.deep.equal({ status: 143, signal: null });
      first.stdin?.end('\n');
      expect(await first.exit).to.deep.equal({ status: 5, signal: null });
      expect(await second.exit).to.deep.equal({ status: 0, signal: null });
      expect([linesOf(second.output), linesOf(waiting.output)]).to.deep.equal([['mine'], []]);
      expect(await run(args('echo never'))).to.deep.equal({ status: 0, out: '', err: '' });
      expect(await queue()).to.deep.equal([]);
      const didRun = await client.once('nightly', 'day 1 of 2027', () => {});
      expect(didRun, 'programs know the same runs').to.equal(false);
    },
  );

  long.describe('lock --once with a command that exits with 0 on SIGTERM', () => {
    const SCRIPT = 'trap "exit 0" TERM; echo in; while :; do sleep 0.05; done';
    const args = (id: string, script: string) => [
      'lock',
      'graceful',
      '--once',
      id,
      '--keep=1h',
      '--',
      'sh',
      '-c',
      script,
    ];
    const record = async (id: string) => (await cluster.client().get(`/once/graceful/${id}`)).value;

    it('says that the run is not done, and counts only a failure as an attempt', async () => {
      const first = startCommand(...args('1', SCRIPT));
      await first.waitForOutput(/in\n/);
      expect(await first.terminate(), first.errors).to.deep.equal({ status: 143, signal: null });
      expect(first.errors).to.include('the command was stopped, so the run is not done');
      expect(await record('1')).to.match(/^attempt 0 after 1 stops by /);
      expect(await run(args('1', 'exit 5'))).to.include({ status: 5, err: '' });
      expect(await record('1')).to.match(/^attempt 1 after 1 stops by /);
      expect(await run(args('1', 'echo again'))).to.deep.equal({ status: 0, out: 'again\n', err: '' });
    });

    it('leaves SIGHUP to the command, and is still stopped by a later SIGTERM', async () => {
      const finishing = startCommand(...args('3', `trap "exit 0" HUP; ${SCRIPT}`));
      await finishing.waitForOutput(/in\n/);
      finishing.kill('SIGHUP');
      expect(await finishing.exit, finishing.errors).to.deep.equal({ status: 0, signal: null });
      expect(await record('3')).to.match(/^done by /);

      const reloading = startCommand(...args('4', `trap "echo reloaded" HUP; ${SCRIPT}`));
      await reloading.waitForOutput(/in\n/);
      reloading.kill('SIGHUP');
      await reloading.waitForOutput(/reloaded\n/);
      expect(await reloading.terminate(), reloading.errors).to.deep.equal({ status: 143, signal: null });
      expect(await record('4')).to.match(/^attempt 0 after 1 stops by /);
    });

    it('ends at SIGHUP while it waits for the lock', async () => {
      const client = cluster.client();
      const held = await client.lock('once/graceful/5', { ttl: 600 });
      const waiting = startCommand(...args('5', 'echo never'));
      const queue = () => collect(client.list('/locks/once/graceful/5/'));
      await eventually('the command is queued', async () => (await queue()).length === 2);
      waiting.kill('SIGHUP');
      expect(await waiting.finish()).to.include({ status: 129, out: '' });
      await held.release();
    });

    it('succeeds if the command has set its own record', async () => {
      const first = startCommand(...args('2', SCRIPT));
      await first.waitForOutput(/in\n/);
      await cluster.client().set('/once/graceful/2', 'sent');
      expect(await first.terminate(), first.errors).to.deep.equal({ status: 0, signal: null });
      expect(await record('2')).to.equal('sent');
    });
  });

  long.it('the command of a lost lock gets time to clean up', async () => {
    const script = 'trap "sleep 0.3; echo clean; exit" TERM; echo in; while :; do sleep 0.05; done';
    const lock = startCommand('lock', 'grace', '--ttl', '600', '--', 'sh', '-c', script);
    await lock.waitForOutput(/in\n/);
    await cluster.client().remove({ prefix: '/locks/grace/' });
    expect(await lock.finish()).to.include({ status: 3, out: 'in\nclean\n' });
  });

  long.it('register --check terminates its command if the instance can never be registered', async () => {
    const pidFile = cluster.path('rejected.pid');
    const command = ['sh', '-c', `echo $$ > ${pidFile}; exec sleep 600`];
    const check = ['--check', `test -s ${pidFile}`, '--every', '50ms'];
    const { status, err } = await run(['register', 'web', 'one/two', 'a:1', ...check, '--', ...command]);
    expect(status, err).to.equal(2);
    expect(isAlive(Number(readFileSync(pidFile, 'utf8')))).to.equal(false);
  });

  long.it('register --check keeps trying while no node is reachable', async () => {
    await cluster.stop('n1');
    const instance = startCommand('register', 'late', 'one', 'a:1', '--check', 'true', '--every', '50ms');
    await eventually('the failure is reported', () => instance.errors !== '').finally(() =>
      cluster.node('n1').start(),
    );
    expect(instance.errors).to.include('one of late is not registered yet');
    await instance.waitForOutput(/one of late is registered/);
    expect(await instance.terminate()).to.deep.equal({ status: 0, signal: null });
  });

  long.it('register stops at once while its health check hangs', async () => {
    const started = cluster.path('check-started');
    const check = ['--check', `: > ${started}; sleep 600`, '--every', '600s'];
    const instance = startCommand('register', 'web', 'one', 'a:1', ...check);
    await eventually('the check runs', () => existsSync(started));
    expect(await instance.terminate()).to.deep.equal({ status: 0, signal: null });
  });

  long.it('lock terminates its command when the lock is lost', async () => {
    const script = 'trap "" TERM; echo in; while :; do sleep 0.05; done';
    const lock = startCommand('lock', 'lost', '--ttl', '60', '--', 'sh', '-c', script);
    await eventually('it runs', () => linesOf(lock.output).includes('in'));
    await cluster.client().remove({ prefix: '/locks/lost/' });
    expect(await lock.exit).to.deep.equal({ status: 3, signal: null });
    expect(linesOf(lock.errors).join('\n')).to.include('lock lost is lost').and.include('terminating sh');
  });

  long.it(
    'elect prints the leader if given no value, and holds leadership while its command runs if given one',
    async () => {
      expect(await run(['elect', 'command'])).to.include({ status: 1, out: '' });
      const script = 'echo "$RAFTLINE_FENCE $RAFTLINE_LOCK_KEY"; read -r line; exit 6';
      const leader = startCommand('elect', 'command', 'me', '--', 'sh', '-c', script);
      await eventually('it runs', () => linesOf(leader.output).length === 1);
      expect(await run(['elect', 'command'])).to.deep.equal({ status: 0, out: 'me\n', err: '' });
      const { fence, key } = JSON.parse((await run(['elect', 'command', '--json'])).out);
      expect(linesOf(leader.output)[0]).to.equal(`${fence} ${key}`);
      leader.stdin?.end('\n');
      expect(await leader.exit).to.deep.equal({ status: 6, signal: null });
      expect((await run(['elect', 'command'])).status).to.equal(1);
    },
  );

  long.it(
    'register deregisters an instance while its health check fails, and before its command exits',
    async () => {
      const directory = mkdtempSync(join(tmpdir(), 'raftline-test-'));
      const healthy = join(directory, 'healthy');
      const services = async () => (await run(['services', 'checked'])).out;
      const script = 'trap "echo told; read -r line; exit 4" TERM; echo in; while :; do sleep 0.05; done';
      const check = ['--check', `test -e ${healthy}`, '--every', '50ms'];
      const instance = startCommand('register', 'checked', 'one', 'a:1', ...check, '--', 'sh', '-c', script);
      await eventually('the health check has failed', () => linesOf(instance.errors).length === 1);
      expect(linesOf(instance.errors)[0]).to.include(
        'one of checked is not registered: its check exits with 1',
      );
      expect(await services()).to.equal('');
      for (let times = 0; times < 2; times += 1) {
        writeFileSync(healthy, '');
        await eventually('the instance is listed', async () => (await services()) === 'one\ta:1\n');
        expect((await run(['services'])).out).to.match(/^checked\t1 instance$/m);
        if (times > 0) break;
        rmSync(healthy);
        await eventually('the instance is removed', async () => (await services()) === '');
      }
      await eventually(
        'the command runs, and both registrations are confirmed',
        () => linesOf(instance.output).length === 3,
      );
      const signalledAt = performance.now();
      instance.kill('SIGTERM');
      await eventually('the command has received the signal', () =>
        linesOf(instance.output).includes('told'),
      );
      // The command is signalled after one second even if no node has confirmed the deregistration.
      if (performance.now() - signalledAt >= 1_000)
        await eventually('the instance is removed', async () => (await services()) === '');
      expect(await services(), 'the instance is deregistered').to.equal('');
      instance.stdin?.end('\n');
      expect(await instance.exit).to.deep.equal({ status: 4, signal: null });
      rmSync(directory, { recursive: true });
    },
  );
});
