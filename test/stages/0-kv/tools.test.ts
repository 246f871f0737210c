import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { expect } from 'chai';
import type { RunningNode } from '../../../server/node/options.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { slow } from '../../shared/long.ts';
import { isInstalled, NETCATS } from '../../shared/netcats.ts';
import { startNode } from '../../shared/nodes.ts';
import { skip } from '../../shared/skip.ts';

/** Runs a tool with this input, and resolves with its output when it exits. */
async function run(tool: string, args: readonly string[], input: string): Promise<string> {
  const child = spawn(tool, args, {
    stdio: ['pipe', 'pipe', 'ignore'],
    timeout: 45_000, // ends a tool that hangs
  });
  child.stdin.on('error', () => {}); // the tool may exit before reading all input
  child.stdin.write(input);
  if (tool !== 'telnet') child.stdin.end();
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

  for (const netcat of NETCATS)
    slow.it(`${netcat} sends a file of lines and prints every reply, then exits`, async function () {
      if (!isInstalled(netcat)) skip(this, `needs ${netcat}`);
      const sets = Array.from({ length: 1_000 }, (_, n) => `{"op":"set","key":"/nc/${n}","value":"ä"}\n`);
      const [tool = '', ...words] = netcat.split(' ');
      const output = await run(
        tool,
        [...words, ...args],
        `${sets.join('')}{"op":"list","prefix":"/nc/"}\nquit\n`,
      );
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
