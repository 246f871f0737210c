import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { loadClientCommands } from '../../../cli/commands/client-commands.ts';
import { History } from '../../../cli/prompt/history.ts';
import { complete } from '../../../cli/prompt/repl.ts';
import { connect } from '../../../client/client.ts';
import type { RunningNode } from '../../../server/node/options.ts';
import { eventually } from '../../shared/cluster.ts';
import { indentedTransaction } from '../../shared/conformance/lines.ts';
import { long } from '../../shared/long.ts';
import { startNode } from '../../shared/nodes.ts';
import { InProcessProgram, PROGRAM, type RunResult, runInProcess } from '../../shared/program.ts';
import { failureOf, reply, startScriptedServer } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';
import { skip } from '../../shared/skip.ts';

describe(
  'the prompt',
  simulated(() => {
    let node: RunningNode;
    let directory: string;

    beforeEach(async () => {
      node = await startNode(0);
      directory = mkdtempSync(join(tmpdir(), 'raftline-'));
    });

    afterEach(async () => {
      await node.close();
      rmSync(directory, { recursive: true });
    });

    const pipe = (...lines: string[]): Promise<RunResult> =>
      runInProcess(['repl', '--address', node.address], {}, lines.map(line => `${line}\n`).join(''));

    it('the prompt executes each line of a pipe, and exits with the status of the last one', async () => {
      const { status, out, err } = await pipe(
        'set /a 1',
        'get /a',
        '',
        '# a comment',
        'get /none',
        'set /b "two words"',
        'get /b',
      );
      expect({ status, err }).to.deep.equal({
        status: 0,
        err: `raftline: get /none at ${node.address}: there is no such key\n`,
      });
      expect(out).to.equal('/a is set, mod 1\n1\n/b is set, mod 2\ntwo words\n');
      expect((await pipe('get /a', 'get /none')).status).to.equal(1);
      expect((await pipe('get /none', ' # and nothing behind it')).status).to.equal(1);
      expect((await pipe('gte /a')).err).to.include('did you mean get?');
      expect((await pipe('incr /a')).err).to.include('did you mean add?');
      expect((await pipe('set /a -')).status).to.equal(2);
      for (const wrapper of ['lock x', 'elect x', 'register web w1 web-1:80'])
        expect((await pipe(`${wrapper} -- ls`)).err).to.include('run it from a shell');
    });

    it('a JSON line is sent unchanged, and its reply is printed unchanged', async () => {
      const { status, out } = await pipe(
        '{"op":"set","key":"/a","value":"1"}',
        '  {"id":"mine","op":"get","key":"/a"}',
        '{"id":1,"op":"ping"}',
        '{"op":',
        '{"op":"get"}',
      );
      expect(status).to.equal(2);
      const replies = out
        .trim()
        .split('\n')
        .map(line => JSON.parse(line));
      expect(replies[0]).to.deep.equal({ ok: true, rev: 1, mod: 1 });
      expect(replies[1]).to.include({ id: 'mine', value: '1' });
      expect(replies[2]).to.include({ id: 1, pong: true });
      expect(replies[3].error.code).to.equal('BAD_JSON');
      expect(replies[4].error.code).to.equal('BAD_REQUEST');
      expect(
        (await pipe('{"op":"quit"}', '{"op":"ping"}')).status,
        'a connection that was left is opened anew',
      ).to.equal(0);
    });

    it('the prompt executes no inner line of an indented request', async () => {
      const [, ...rest] = indentedTransaction('/a');
      for (const first of ['{', 'txn {']) {
        const { out, err } = await pipe('set /a kept', first, ...rest, 'get /a');
        expect(out, first).to.match(/\nkept\n$/);
        expect(err.match(/one line.*jq -c.*raftline txn -/g), first).to.have.length(rest.length - 1);
      }
    });

    it('the prompt executes indented lines after a command or comment that ends in a comma or bracket', async () => {
      const lines = ['set /a , --quiet', '  set /b [', '    get /a', '# then,', '  get /b'];
      expect(await pipe(...lines)).to.include({ status: 0, out: '/b is set, mod 2\n,\n[\n', err: '' });
    });

    it('a command at the prompt ends an unfinished request, although the node does not see it', async () => {
      expect(await pipe('{', 'ping', '  {"op":"ping"}')).to.include({ status: 0, err: '' });
    });

    it('the prompt accepts UTF-16 input, and exits at a line that is not valid UTF-8', async () => {
      const text = '\ufeffset /saved ä\r\nget /saved';
      const { status, out } = await runInProcess(
        ['repl', '--address', node.address],
        {},
        Buffer.from(text, 'utf16le'),
      );
      expect({ status, out: out.split('\n').at(-2) }).to.deep.equal({ status: 0, out: 'ä' });
      const rejected = await runInProcess(
        ['repl', '--address', node.address],
        {},
        Buffer.from('get /saved\nset /saved ö\n', 'latin1'),
      );
      expect(rejected.status).to.equal(2);
      expect(rejected.err).to.include('standard input has bytes that are not UTF-8');
    });

    it('an incomplete reply is an error, and is not printed', async () => {
      const server = await startScriptedServer(({ op, id }, socket) => {
        if (op === 'get') socket.end('{"ok":true,"rev":1');
        else reply(socket, id);
      });
      try {
        const { status, out, err } = await runInProcess(
          ['repl', '--address', server.address],
          {},
          '{"op":"get","key":"/a"}\n',
        );
        expect({ status, out }).to.deep.equal({ status: 3, out: '' });
        expect(err).to.include('closed the connection before replying');
      } finally {
        await server.close();
      }
    });

    it('JSON in a pipe loses its quotes as it always has, with a warning', async () => {
      const { status, out, err } = await pipe('set /c {"host":"db"} --quiet', 'get /c');
      expect({ status, out }).to.deep.equal({ status: 0, out: '{host:db}\n' });
      expect(err).to.include('loses its quotes').and.not.include('host');
    });

    it('quit exits the prompt, even if more input follows', async () => {
      const program = new InProcessProgram(['repl', '--address', node.address]);
      program.stdin?.write('set /a 1\nquit\nset /a 2\n');
      expect((await program.exit).status).to.equal(0);
      const client = connect(node.address);
      expect((await client.get('/a')).value).to.equal('1');
      await client.close();
    });

    it('commands at the prompt share one connection, unless they specify --address', async () => {
      const other = await startNode(0);
      const { out } = await pipe(
        'set /a 1',
        'get /a',
        'status --json',
        `list --address ${other.address}`,
        'help',
      );
      expect(JSON.parse(out.split('\n')[2] ?? '')).to.include({ connections: 1, keys: 1 });
      expect(out).to.not.match(/^\/a$/m);
      expect(out).to.include('help [COMMAND]');
      await other.close();
    });

    it("a line with --timeout goes to the prompt's address, not to that of the environment", async () => {
      const other = await startNode(0);
      const { status, out } = await runInProcess(
        ['repl', '--address', node.address],
        { RAFTLINE_ADDRESS: other.address },
        'set /a 1 --quiet --timeout 9000\nget /a\n',
      ).finally(() => other.close());
      expect({ status, out }).to.deep.equal({ status: 0, out: '1\n' });
    });

    it('the prompt completes commands, flags, and keys one level at a time', async () => {
      const client = connect(node.address);
      const commands = await loadClientCommands();
      for (const key of ['/app/db', '/app/dx/1', '/app/dx/2', '/with space']) await client.set(key, 'v');
      expect(await complete(client, commands, 'g')).to.deep.equal([['get '], 'g']);
      expect(await complete(client, commands, 'he')).to.deep.equal([['hello ', 'help '], 'he']);
      expect(await complete(client, commands, 'help l')).to.deep.equal([['list ', 'lease ', 'lock '], 'l']);
      expect(await complete(client, commands, 'lease re')).to.deep.equal([['renew ', 'revoke '], 're']);
      expect(await complete(client, commands, 'get /a')).to.deep.equal([['/app/'], '/a']);
      expect(await complete(client, commands, 'get /app/d')).to.deep.equal([
        ['/app/db ', '/app/dx/'],
        '/app/d',
      ]);
      expect(await complete(client, commands, 'set /app/db --if')).to.deep.equal([
        ['--if-changed ', '--if-mod ', '--if-absent '],
        '--if',
      ]);
      expect(await complete(client, commands, 'set /app/db /a'), 'a value is not a key').to.deep.equal([
        [],
        '/a',
      ]);
      expect(
        await complete(client, commands, 'get /w'),
        'what would need quotes is left to the person',
      ).to.deep.equal([[], '/w']);
      await client.close();
      await failureOf(client.ping());
      expect(await complete(client, commands, 'get /a'), 'no node, no keys').to.deep.equal([[], '/a']);
    });

    it('the history file is readable only by its owner, and the prompt works without a history file', async () => {
      const isSecret = async () => false;
      const path = join(directory, 'state', 'raftline', 'history');
      const history = new History(isSecret, path);
      expect(history.load()).to.deep.equal([]);
      for (const line of ['get /a', '  ', 'set /b "x y"']) history.add(line);
      await history.flush();
      expect(new History(isSecret, path).load()).to.deep.equal(['set /b "x y"', 'get /a']);
      expect(statSync(path).mode & 0o777).to.equal(0o600);
      const unwritable = new History(isSecret, join(path, 'below a file'));
      unwritable.add('get /a');
      await unwritable.flush();
      expect(unwritable.load()).to.deep.equal([]);
    });
  }),
);

long.describe('the prompt at a terminal', () => {
  let node: RunningNode;
  let directory: string;

  beforeEach(async () => {
    node = await startNode(0);
    directory = mkdtempSync(join(tmpdir(), 'raftline-'));
  });

  afterEach(async () => {
    await node.close();
    rmSync(directory, { recursive: true });
  });

  it('raftline without a command opens the prompt, with history, completion, Ctrl-C and Ctrl-D', async function () {
    if (spawnSync('script', ['--version']).status !== 0) {
      skip(this, 'needs script (util-linux) for a pseudo-terminal');
    }
    const command = `'${process.execPath}' '${PROGRAM}' --address ${node.address}`;
    const terminal = spawn('script', ['--quiet', '--return', '--command', command, '/dev/null'], {
      env: { ...process.env, XDG_STATE_HOME: directory, TERM: 'xterm' },
      timeout: 60_000,
    });
    let screen = '';
    terminal.stdout.on('data', chunk => {
      screen += chunk;
    });
    /** Waits until the terminal shows something, and discards the output before it. */
    const waitForScreen = async (text: string) => {
      await eventually(
        () => `the terminal shows ${JSON.stringify(text)} in ${JSON.stringify(screen)}`,
        () => screen.includes(text),
      );
      screen = screen.slice(screen.indexOf(text) + text.length);
    };
    await waitForScreen('n1 answers (stage 0, single)');
    await waitForScreen(`${node.address}> `);
    terminal.stdin.write('set /app/db "my host"\r');
    await waitForScreen('/app/db is set, mod 1');
    await waitForScreen(`${node.address}> `);
    terminal.stdin.write('ge');
    await waitForScreen('ge');
    terminal.stdin.write('\t');
    await waitForScreen('t ');
    terminal.stdin.write('/a');
    await waitForScreen('/a');
    terminal.stdin.write('\t');
    await waitForScreen('pp/');
    terminal.stdin.write('\t');
    await waitForScreen('db ');
    terminal.stdin.write('\r');
    await waitForScreen('my host');
    await waitForScreen(`${node.address}> `);
    terminal.stdin.write('half a line');
    await waitForScreen('half a line');
    terminal.stdin.write('\u0003');
    await waitForScreen(`${node.address}> `);
    terminal.stdin.write('\u0003');
    await waitForScreen('use quit or Ctrl-D to exit');
    await waitForScreen(`${node.address}> `);
    terminal.stdin.write('status --watch\r');
    await waitForScreen('REACHABLE');
    terminal.stdin.write('\u0003');
    await waitForScreen(`${node.address}> `);
    terminal.stdin.write('get /none\r');
    await waitForScreen('there is no such key');
    await waitForScreen(`${node.address}> `);
    terminal.stdin.write('\u0004');
    const [status] = await once(terminal, 'close');
    expect(status, 'the status of the last line').to.equal(1);
    const savedHistory = readFileSync(join(directory, 'raftline', 'history'), 'utf8');
    expect(savedHistory).to.equal('set /app/db "my host"\nget /app/db \nstatus --watch\nget /none\n');
  });

  it('Ctrl-D after a paste lets its lines finish, but ends a watch and counts the lines behind it', async function () {
    if (spawnSync('script', ['--version']).status !== 0) {
      skip(this, 'needs script (util-linux) for a pseudo-terminal');
    }
    const command = `'${process.execPath}' '${PROGRAM}' --address ${node.address}`;
    const terminal = spawn('script', ['--quiet', '--command', command, '/dev/null'], {
      env: { ...process.env, XDG_STATE_HOME: directory, TERM: 'xterm' },
      timeout: 60_000,
    });
    let screen = '';
    terminal.stdout.on('data', chunk => {
      screen += chunk;
    });
    await eventually('the prompt is shown', () => screen.includes(`${node.address}> `));
    terminal.stdin.write('set /a 1\rset /b 2\rstatus --watch\rset /c 3\r\u0004');
    await once(terminal, 'close');
    expect(screen).to.include('/b is set, mod 2').and.include('1 line after it did not run');
  });
});
