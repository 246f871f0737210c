import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { expect } from 'chai';
import type { RunningNode } from '../../../src/node/options.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { slow } from '../../shared/long.ts';
import { startNode } from '../../shared/nodes.ts';
import { skip } from '../../shared/skip.ts';

const isInstalled = (tool: string) => spawnSync('sh', ['-c', `command -v ${tool}`]).status === 0;

/** Runs a tool with this input, and resolves with its output when it exits. */
async function run(tool: string, args: readonly string[], input: string): Promise<string> {
  const child = spawn(tool, args, {
    stdio: ['pipe', 'pipe', 'ignore'],
    timeout: 45_000, // ends a tool that hangs
  });
  child.stdin.on('error', () => {}); // the tool may exit before reading all input
  child.stdin.write(input);
  if (tool === 'nc') child.stdin.end();
  let output = '';
  child.stdout.setEncoding('utf8').on('data', text => {
    output += text;
  });
  const [status, signal] = await once(child, 'close');
  expect(signal, `${tool} still ran`).to.equal(null);
  expect(status).to.be.a('number');
  return output;
}

describe('standard tools as clients', () => {
  let node: RunningNode;
  let args: string[];

  before(async () => {
    node = await startNode(0);
    const { host, port } = parseAddress(node.address);
    args = [host, String(port)];
  });
  after(() => node.close());

  slow.it('nc -N sends a file of lines and prints every reply, then exits', async function () {
    if (!isInstalled('nc')) skip(this, 'needs nc');
    if (!spawnSync('nc', ['-h'], { encoding: 'utf8' }).stderr.includes('-N'))
      skip(this, 'needs an nc that has the option -N'); // a netcat variant without -N
    const sets = Array.from({ length: 1_000 }, (_, n) => `{"op":"set","key":"/nc/${n}","value":"ä"}\n`);
    const output = await run('nc', ['-N', ...args], `${sets.join('')}{"op":"list","prefix":"/nc/"}\nping`);
    const replies = output
      .trimEnd()
      .split('\n')
      .map(line => JSON.parse(line));
    expect(replies).to.have.length(1_002);
    expect(replies.every(reply => reply.ok)).to.equal(true);
    expect(replies[1_000].keys).to.have.length(1_000);
  });

  it('telnet works with bare-word commands and with lines that end with CR LF', async function () {
    if (!isInstalled('telnet')) skip(this, 'needs telnet');
    const typed = 'ping\n{"op":"set","key":"/telnet","value":"hi"}\n{"op":"get","key":"/telnet"}\nquit\n';
    const output = await run('telnet', args, typed);
    const replies = output
      .split(/\r?\n/)
      .filter(line => line.startsWith('{'))
      .map(line => JSON.parse(line));
    expect(replies.map(reply => reply.ok)).to.deep.equal([true, true, true, true]);
    expect(replies[0].pong).to.equal(true);
    expect(replies[2].value).to.equal('hi');
  });
});
