import { spawn, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { connectionExamples } from '../../../lab/cluster/banner.ts';
import type { LabCluster } from '../../../lab/cluster/commands.ts';
import { requestOnce } from '../../../lab/cluster/node-process.ts';
import { etcdPortFor, portBlocks, randomFirstPort } from '../../../lab/cluster/ports.ts';
import { Session } from '../../../lab/cluster/session.ts';
import { MAX_FEATURE_LEVEL } from '../../../server/state/command-levels.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { isAlive, LabProgram, Program } from '../../shared/program.ts';
import { skip } from '../../shared/skip.ts';

const root = join(import.meta.dirname, '../../../');

describe('raftline lab', () => {
  const started: LabProgram[] = [];

  async function lab(args: readonly string[], stdin?: 'pipe' | 'ignore'): Promise<LabProgram> {
    const program = await LabProgram.start(args, stdin);
    started.push(program);
    return program;
  }

  afterEach(async () => {
    for (const program of started.splice(0)) {
      await program.end();
      await program.waitForNodesToExit();
    }
  });

  /** Polls the status until it matches, since elections take time. */
  async function status(program: LabProgram, pattern: RegExp): Promise<RegExpExecArray> {
    let found: RegExpExecArray | null = null;
    await eventually(`status shows ${pattern}`, async () => {
      // The reply to `use` marks the end of the table.
      const [table] = await program.sendAndWait('status\nuse', /[\s\S]*asks the first node/);
      found = pattern.exec(table);
      return found;
    });
    return found as unknown as RegExpExecArray;
  }

  /** Waits until n1 accepts every write. A new cluster raises its feature level just after its first election. */
  function waitForLatestLevel({ nodes }: LabProgram): Promise<void> {
    return eventually('n1 is at the highest feature level', async () => {
      const { level } = JSON.parse(await requestOnce(nodes[0]?.address ?? '', 'status', 30_000));
      return level === MAX_FEATURE_LEVEL;
    });
  }

  describe('with one node', () => {
    long.it('the lab executes commands from standard input in order, and ends at quit', async () => {
      const program = await lab(['0']);
      program.child.stdin?.end(
        'set /a "x  y"\nget /a\nlist / --depth 1\nremove /a\nget /a\n{"op":"ping","id":7}\nquit\nget /b\n',
      );
      expect((await program.exit).status).to.equal(0);
      const replies = program.output.split('quit ends it all\n')[1]?.trim().split('\n') ?? [];
      expect(replies.map(line => JSON.parse(line.replace(/^n1 {2}/, '')))).to.deep.equal([
        { ok: true, rev: 1, mod: 1 },
        { ok: true, rev: 1, key: '/a', value: 'x  y', create: 1, mod: 1, version: 1 },
        { ok: true, rev: 1, keys: ['/a'], next: null },
        { ok: true, rev: 2, removed: 1 },
        { ok: true, rev: 2, key: '/a', value: null, create: 0, mod: 0, version: 0 },
        { id: 7, ok: true, rev: 2, pong: true },
      ]);
      await program.waitForNodesToExit();
    });

    long.it('a comment at the end of a command is ignored', async () => {
      const program = await lab(['0']);
      await program.sendAndWait('ping   # whoever can be reached', /n1 .*"pong":true/);
      // The reply to a bare-word command is formatted for reading.
      await program.sendAndWait(
        '@n1 status   # this very node',
        /n1 {2}\{\n {2}"ok":true,\n[\s\S]*\n {2}"role":"single",\n/,
      );
      await program.sendAndWait('@n1 set /a "b # c"   # not within quotes', /n1 .*"mod":1/);
      await program.sendAndWait('@n1 {"op":"get","key":"/a # b"}', /n1 .*"key":"\/a # b"/);
    });

    long.it('--secure starts nodes that require TLS and a client certificate', async () => {
      const program = await lab(['8', '--nodes', '1', '--secure']);
      await program.sendAndWait('whoami', /admin may do everything/);
      await program.sendAndWait('set /a 1', /"mod":\d/);
      const variables = [...program.output.matchAll(/export (RAFTLINE_TLS_\w+)=(\S+)/g)];
      const env = { ...process.env, ...Object.fromEntries(variables.map(([, name, path]) => [name, path])) };
      const [, address = ''] = /n1 +(127\.0\.0\.1:\d+)/.exec(program.output) ?? [];
      const get = (environment: NodeJS.ProcessEnv) => {
        const args = [join(root, 'dist/raftline.cjs'), 'get', '/a', '--address', address];
        return spawnSync(process.execPath, args, { env: environment, encoding: 'utf8' });
      };
      expect(get(env).stdout).to.equal('1\n');
      expect(get(process.env).stderr).to.include('this node requires TLS');
      program.child.stdin?.end('quit\n');
      expect((await program.exit).status).to.equal(0);
      expect(existsSync(env.RAFTLINE_TLS_CA ?? '')).to.equal(false);
    });

    long.it('after a login, the lab sends all requests as that user', async () => {
      const program = await lab(['8', '--nodes', '1']);
      await waitForLatestLevel(program);
      await program.sendAndWait('{"op":"set-user","user":"root","password":"a b","all":true}', /"ok":true/);
      await program.sendAndWait('{"op":"access","on":true}', /"ok":true/);
      await program.sendAndWait('get /a', /UNAUTHENTICATED/);
      await status(program, /n1 .*needs a login[\s\S]*log in with \{"op":"auth"/);
      await program.sendAndWait('{"op":"auth","user":"root","password":"a b"}', /"user":"root"/);
      await program.sendAndWait('get /a', /"value":null/);
      await status(program, /n1 .*leader/);
      await program.sendAndWait('whoami', /root may do everything/);
    });

    long.it('the lab does not show passwords', async () => {
      const output: string[] = [];
      const node = { id: 'n1', state: 'running', request: async () => '{"ok":true,"rev":1}' };
      const session = new Session({ nodes: [node] } as unknown as LabCluster, {
        onDone: line => output.push(line),
      });
      await session.execute('{"op":"auth","user":"root","password":"a \\"b"}');
      expect(output).to.deep.equal(['{"op":"auth","user":"root","password":"…"}']);
    });

    long.it('the lab prints the endpoint for etcd clients', async () => {
      const program = await lab(['8', '--nodes', '1']);
      await waitForLatestLevel(program);
      const [, address] = /^for etcdctl and all other clients of etcd: (\S+)$/m.exec(program.output) ?? [];
      const response = await fetch(`http://${address}/health`);
      expect(await response.json()).to.deep.equal({ health: 'true', reason: '' });
    });

    long.it('kill and restart work on a single node, which loses its data at stage 0', async () => {
      const program = await lab(['0']);
      const [node] = program.nodes;
      await program.sendAndWait('set /a 1', /"ok":true/);
      await program.sendAndWait('kill n1', /n1 is killed/);
      expect(isAlive(node?.pid ?? 0)).to.equal(false);
      await program.sendAndWait('status', /n1 .*killed +-/);
      await program.sendAndWait('get /a', /no node is running/);
      await program.sendAndWait('@n1 get /a', /n1 \(it is killed\): connection refused/);
      const [, pid] = await program.sendAndWait('restart n1', /n1 runs again \(pid (\d+)\)/);
      expect(Number(pid)).not.to.equal(node?.pid);
      await program.sendAndWait('get /a', /"value":null/);
      await program.sendAndWait('stop n1', /n1 is stopped/);
      await program.sendAndWait('status', /n1 .*stopped +-/);
      await program.sendAndWait('kill n1', /n1 is not running: it is stopped/);
    });

    long.it('a paused node does not respond until it is resumed', async () => {
      const program = await lab(['0']);
      await program.sendAndWait('pause n1', /n1 is paused/);
      await program.sendAndWait('@n1 {"op":"ping","timeout":1}', /n1 \(it is paused\): no reply within/);
      await program.sendAndWait('resume n1', /n1 goes on/);
      await program.sendAndWait('ping', /"pong":true/);
    });

    long.it('a node that exits on its own is reported with its last output', async () => {
      const program = await lab(['0']);
      process.kill(program.nodes[0]?.pid ?? 0, 'SIGKILL');
      await program.waitForOutput(/n1 was killed by SIGKILL unexpectedly/);
      await program.sendAndWait('status', /n1 .*was killed by SIGKILL/);
      await program.sendAndWait('restart n1', /n1 runs again/);
    });

    long.it('add and remove change the members of the cluster', async () => {
      const program = await lab(['8', '--nodes', '3']);
      await waitForLatestLevel(program);
      await program.sendAndWait('set n2 a key', /"ok":true/);
      const [, pid] = await program.sendAndWait('add', /n4 at \S+ votes now \(pid (\d+)\)/);
      program.nodes.push({ id: 'n4', address: '', pid: Number(pid) });
      // The cut spares the path from n1, which gets the request, to n2, which may be the leader.
      await program.sendAndWait('cut n3 n2', /cut: n3 → n2/);
      await program.sendAndWait('delay n2 1ms', /n2 is 1 ms away/);
      await program.sendAndWait('remove n2', /n2 is no longer a member; members: n1, n3, n4/);
      await program.sendAndWait(
        'restart n2',
        /n2 was removed from the cluster: use add to create a new node/,
      );
      await program.sendAndWait('add n2', /n2 was removed, and its id cannot be used again/);
      await program.sendAndWait('add n3', /n3 already exists/);
      await program.sendAndWait('add n9 n10', /one at a time/);
      await program.sendAndWait('add /visits', /"value":"1"/);
      await program.sendAndWait('add /visits -3', /"value":"-2"/);
      await program.sendAndWait('get n2', /"value":"a key"/);
      await program.sendAndWait('remove n2', /n2 was removed from the cluster/);
      await program.sendAndWait('@n1 remove n2', /"removed":1/);
      await program.sendAndWait('add n9', /n9 at \S+ votes now/);
      const before = program.output.length;
      await status(program, /n9 .*(follower|leader)/);
      await program.sendAndWait('ping', /pong/);
      expect(program.output.slice(before), 'what was said of n2 went with it').not.to.match(/cut|away/);
      // A node that another client has removed keeps running.
      await program.sendAndWait('@n1 {"op":"remove-node","node":"n9"}', /"ok":true/);
      await eventually('status shows the change', async () => {
        const [row] = await program.sendAndWait('status', /n9 .*\n/);
        return / removed /.test(row);
      });
    });

    const invalidLines: [line: string, words: RegExp][] = [
      ['stauts', /unknown command stauts: did you mean status\?/],
      ['kill n7', /unknown node "n7": did you mean n1\?/],
      ['status n1', /usage: status; @n2 status asks one node/],
      ['heal n1', /usage: heal/],
      ['quit n1', /quit: takes no arguments/],
      ['kill', /missing argument NODE: the nodes are n1/],
      ['get', /usage: get KEY/],
      ['get /a --fresh', /get: unknown option --fresh; usage: get KEY/],
      ['set /a 1 --if-mod 3', /CONFLICT/],
      ['set /a 1 --if-mod x', /BAD_REQUEST/],
      ['{"op":', /BAD_JSON/],
      ['resume n1', /n1 is not paused: it is running/],
      ['restart nobody', /unknown node "nobody"/],
      ['delay n1 soon', /usage: delay n3 200ms/],
      ['cut n1 n1', /usage: cut n1 n2/],
      ['partition n1 | n1', /n1 cannot be on two sides at once/],
      ['@n1 dance', /unknown request: expected get, set/],
      ['add', /membership changes require stage 8; this cluster runs stage 0/],
      ['__proto__', /unknown command __proto__/],
    ];
    long.it('an invalid command gets a hint, and the lab continues', async () => {
      const program = await lab(['0']);
      for (const [line, message] of invalidLines) await program.sendAndWait(line, message);
      await program.sendAndWait('help', /kill n2 +SIGKILL/);
      await program.sendAndWait('use n1', /asks n1/);
      await program.sendAndWait('ping', /pong/);
    });

    for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'] as const) {
      const test = signal === 'SIGTERM' ? it : long.it;
      test(`${signal} stops the lab and its nodes, with exit status 0`, async () => {
        const program = await lab(['0']);
        program.child.kill(signal);
        expect((await program.exit).status).to.equal(0);
        expect(program.nodes.filter(node => isAlive(node.pid))).to.deep.equal([]);
      });
    }

    long.it('the lab keeps running when standard input ends without quit', async () => {
      const piped = await lab(['0']);
      piped.child.stdin?.end('ping\n');
      await piped.waitForOutput(/pong/);
      const empty = await lab(['0'], 'ignore');
      for (const program of [piped, empty]) {
        expect(await requestOnce(program.nodes[0]?.address ?? '', 'ping', 30_000)).to.contain('pong');
        program.child.kill('SIGTERM');
        expect((await program.exit).status).to.equal(0);
      }
    });

    long.it('killing the lab ends all its nodes, even paused ones', async () => {
      const program = await lab(['0']);
      await program.sendAndWait('pause n1', /n1 is paused/);
      program.child.kill('SIGKILL');
      await program.exit;
      await program.waitForNodesToExit();
    });

    long.it('killing a lab that is still starting ends its nodes', async function () {
      if (childrenOf(process.pid) === undefined) skip(this, 'needs /proc/PID/task/PID/children');
      const program = new Program(['lab', '0'], 'ignore');
      const children = () => childrenOf(program.pid);
      let pids: number[] = [];
      await eventually('a node has started', () => {
        pids = children() ?? [];
        return pids.length > 0;
      });
      program.child.kill('SIGKILL');
      await program.exit;
      await eventually('the nodes have exited', () => !pids.some(isAlive));
    });

    long.it('the lab uses other ports if the default ones are busy, so that two labs can run', async () => {
      const servers: Server[] = [];
      const canOpen = (port = 0) =>
        new Promise<boolean>(resolve => {
          const server = createServer().on('error', () => resolve(false));
          servers.push(server.listen(port, '127.0.0.1', () => resolve(true)));
        });
      // If another lab has reserved the default ports, leave them: it may need one to restart a node. That lab may
      // also exit at any time, so the message is checked only if this test holds the port.
      const [defaultBlock] = portBlocks(7_001, 1);
      const isPortFree = (await canOpen(defaultBlock?.claim)) && (await canOpen(7_001));
      const [first, second] = await Promise.all([lab(['0']), lab(['0'])]);
      for (const program of [first, second]) {
        if (isPortFree) expect(program.output).to.contain('the default ports from 7001 are in use');
        await program.sendAndWait('ping', /pong/);
      }
      expect(first.nodes[0]?.address).not.to.equal(second.nodes[0]?.address);
      for (const server of servers) server.close();
    });
  });

  it('with a low --port, the system chooses the etcd port', async () => {
    expect(await etcdPortFor(3_001)).to.equal(0);
  });

  describe('with a data directory', () => {
    long.it(
      'the lab resumes its cluster as it was created, or names the flag or port in the way',
      async () => {
        const data = mkdtempSync(join(tmpdir(), 'raftline-given-'));
        const occupier = createServer();
        const failureOf = async (...flags: string[]) => {
          const { status, err } = await new Program(['lab', '--data', data, ...flags]).finish('quit\n');
          expect(status, err).to.equal(3);
          return err;
        };
        try {
          const first = await lab(['--nodes', '2', '--port', String(randomFirstPort()), '--data', data]);
          await first.sendAndWait('set /a kept', /"ok":true/);
          await first.finish('quit\n');
          const addresses = first.nodes.map(({ address }) => address);
          const port = Number(addresses[0]?.split(':')[1]);

          expect(await failureOf('--nodes', '3')).to.include('was created with --nodes 2: leave out --nodes');
          expect(await failureOf('--port', String(port + 10))).to.include(`was created with --port ${port}`);
          await new Promise<void>(resolve => occupier.listen(port, '127.0.0.1', resolve));
          expect(await failureOf()).to.include(`needs the ports from ${port} to ${port + 9}`);
          await new Promise(resolve => occupier.close(resolve));

          mkdirSync(join(data, 'n3'));
          const second = await lab(['--data', data]);
          expect(second.nodes.map(({ address }) => address)).to.deep.equal(addresses);
          await second.sendAndWait('get /a', /"value":"kept"/);
          expect((await second.finish('quit\n')).err)
            .to.include('type start n3')
            .and.not.include('start n2');

          rmSync(join(data, '.lab.json'));
          expect(await failureOf('--nodes', '1', '--port', String(port))).to.include(
            'pass the --nodes and --port',
          );
        } finally {
          occupier.close();
          rmSync(data, { recursive: true });
        }
      },
    );

    long.it('the lab deletes its temporary data directory, and keeps one given with --data', async () => {
      const ownLab = await lab(['--nodes', '1']);
      const [, directory = ''] = /^data: (.*) \(removed at the end\)$/m.exec(ownLab.output) ?? [];
      expect(existsSync(join(directory, 'n1', 'node.json'))).to.equal(true);
      await ownLab.sendAndWait('set /a 1', /"ok":true/);
      ownLab.child.stdin?.write('quit\n');
      expect((await ownLab.exit).status).to.equal(0);
      expect(existsSync(directory)).to.equal(false);

      const dataDirectory = mkdtempSync(join(tmpdir(), 'raftline-given-'));
      try {
        const first = await lab(['--nodes', '1', '--data', dataDirectory]);
        await first.sendAndWait('set /a kept', /"ok":true/);
        first.child.kill('SIGTERM');
        await first.exit;
        expect(existsSync(join(dataDirectory, 'n1', 'node.json'))).to.equal(true);
      } finally {
        rmSync(dataDirectory, { recursive: true });
      }
    });
  });

  long.it(
    'on Windows, the lab suggests a way to connect that needs neither nc nor a Unix shell',
    async () => {
      const program = await lab(['--nodes', '1', '--secure']);
      const variables = program.output.matchAll(/^ {2}export (RAFTLINE_TLS_\w+)=(.+)$/gm);
      const certificate = Object.fromEntries(Array.from(variables, ([, name, value]) => [name, value]));
      const addresses = program.nodes.map(({ address }) => address);
      const [command = '', ...lines] = connectionExamples(
        { addresses, contact: addresses[0] ?? '', certificate },
        'win32',
      );
      const args = Array.from(
        command.matchAll(/"([^"]+)"|(\S+)/g),
        ([, quoted, word]) => quoted ?? word ?? '',
      );
      expect(args.slice(0, 2)).to.deep.equal(['npx', 'raftline']);
      const raftline = new Program(args.slice(2), 'pipe');
      raftline.child.stdin?.end(`${lines.join('\n')}\n`);
      expect((await raftline.exit).status, raftline.errors).to.equal(0);
      expect(raftline.output).to.contain('"value":"pg"');
    },
  );

  describe('under npm start', () => {
    before(function () {
      this.timeout(60_000);
      if (spawnSync('npm', ['--version']).error !== undefined) skip(this, 'needs npm');
    });

    for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
      long.it(`no process remains when npm gets ${signal}`, async () => {
        const npm = spawn('npm', ['start', '--', '--nodes', '1'], {
          cwd: root,
          stdio: ['ignore', 'pipe', 'ignore'],
        });
        let output = '';
        npm.stdout.on('data', chunk => {
          output += chunk;
        });
        await eventually(
          () => `the lab starts: ${output}`,
          () => output.includes('quit ends it all'),
        );
        const pid = Number(/^n1 +\S+ +(\d+)$/m.exec(output)?.[1]);
        expect(isAlive(pid)).to.equal(true);
        npm.kill(signal);
        await eventually('the node has exited', () => !isAlive(pid));
      });
    }
  });

  const invalidCases: [title: string, args: string[], words: RegExp][] = [
    ['a stage that does not exist yet', ['99'], /unknown stage 99: the stages are 0 kv, 1 client/],
    ['an invalid stage', ['six'], /unknown stage six: .* 6 election/],
    ['a lab without nodes', ['0', '--nodes', '0'], /a lab has 1 to/],
    ['several nodes at stage 0', ['0', '--nodes', '3'], /stage 0 \(.*\) runs one node/],
  ];
  for (const [index, [title, args, message]] of invalidCases.entries()) {
    slow.orLong(index !== 0)(`raftline lab rejects ${title} with exit status 2`, async () => {
      const program = new Program(['lab', ...args]);
      expect((await program.exit).status).to.equal(2);
      expect(program.errors).to.match(message);
    });
  }

  describe('with several nodes', () => {
    long.it(
      'a high-latency node sees a newly created certificate user before it enables access control',
      async () => {
        const program = await lab(['8', '--nodes', '3', '--secure']);
        const [, leader = ''] = await status(program, /(n\d) .*running +leader/);
        const remoteNode = leader === 'n3' ? 'n2' : 'n3';
        await program.sendAndWait(`delay ${remoteNode} 200ms`, /is 200 ms away/);
        await program.sendAndWait(`@${leader} {"op":"access","on":false}`, /"ok":true/);
        await program.sendAndWait(`@${leader} {"op":"remove-user","user":"admin"}`, /"ok":true/);
        await program.sendAndWait(`@${remoteNode} get /a`, /"value":null/); // waits until it applies the removal
        await program.sendAndWait(`@${leader} {"op":"set-user","user":"admin","all":true}`, /"ok":true/);
        await program.sendAndWait(`@${remoteNode} {"op":"access","on":true}`, /"ok":true/);
      },
    );

    long.it('status has a row for each node, and kill and restart take several nodes', async () => {
      const program = await lab(['2', '--nodes', '3']);
      expect(program.nodes.map(node => node.id)).to.deep.equal(['n1', 'n2', 'n3']);
      await status(program, /n1 .*leader[\s\S]*n2 .*follower[\s\S]*n3 .*follower/);
      await program.sendAndWait('kill n2,n3', /n2 is killed\nn3 is killed/);
      await program.sendAndWait('status', /n1 .*running[\s\S]*n2 .*killed[\s\S]*n3 .*killed/);
      await program.sendAndWait('restart n2 n3', /n2 runs again .*\nn3 runs again/);
    });

    long.it('a partitioned node shows the old value until the partition is healed', async () => {
      const program = await lab(['2', '--nodes', '3']);
      // At this stage a disconnected follower never catches up, so the write is repeated until n3 has it.
      const waitForValue = (text: string) =>
        eventually(`n3 has ${text}`, async () => {
          await program.sendAndWait(`@n1 set /a ${text}`, /"ok":true/);
          const [reply] = await program.sendAndWait('@n3 get /a --stale', /"value":.*\n/);
          return reply.includes(`"${text}"`);
        });
      await waitForValue('old');
      await program.sendAndWait('partition n1,n2 | n3', /cut: n1,n2 \| n3/);
      await program.sendAndWait('status', /cut: n1,n2 \| n3/);
      await program.sendAndWait('@n1 {"op":"set","key":"/a","value":"new","timeout":500}', /n1.*\n/);
      await program.sendAndWait('@n3 get /a --stale', /"value":"old"/);
      await program.sendAndWait('heal', /no link is cut/);
      await waitForValue('newest');
    });

    long.it('delay slows down the links of a node', async () => {
      const program = await lab(['2', '--nodes', '3']);
      await program.sendAndWait('set /a 1', /"ok":true/);
      await program.sendAndWait('delay n2 300ms', /n2 is 300 ms away/);
      await program.sendAndWait('delay n3 300ms', /n3 is 300 ms away/);
      const startedAt = performance.now();
      await program.sendAndWait('@n2 set /a 2', /"ok":true/);
      expect(performance.now() - startedAt).to.be.at.least(299);
      await program.sendAndWait('heal', /n2 is 300 ms away: delay n2 0 removes the delay/);
    });

    long.it(
      'killing the lab ends all its nodes, even if one of them is paused and another one was killed',
      async () => {
        const program = await lab(['2', '--nodes', '3']);
        await program.sendAndWait('pause n2', /paused/);
        await program.sendAndWait('kill n3', /killed/);
        program.child.kill('SIGKILL');
        await program.exit;
        await program.waitForNodesToExit();
      },
    );
  });
});

/** The children of a process, or undefined where the OS does not report them. */
function childrenOf(pid: number): number[] | undefined {
  const path = `/proc/${pid}/task/${pid}/children`;
  if (!existsSync('/proc/self/task')) return undefined;
  return existsSync(path) ? readFileSync(path, 'utf8').split(' ').filter(Boolean).map(Number) : [];
}
