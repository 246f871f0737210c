import { expect } from 'chai';
import { slow } from '../long.ts';
import { expectRejection, type Subject } from './subject.ts';

/** The lines of a transaction as an editor indents it. One of them is a valid `remove`, whose branch must not run. */
export function indentedTransaction(key: string, indentation = '  '): string[] {
  return [
    '{',
    `${indentation}"op": "txn",`,
    `${indentation}"if": { "key": "${key}", "exists": true },`,
    `${indentation}"then": [],`,
    `${indentation}"else": [`,
    `${indentation}${indentation}{ "op": "remove", "key": "${key}" }`,
    `${indentation}]`,
    '}',
  ];
}

/** The small servers run these cases too. */
export function indentedLines({ connect, uniquePrefix }: Subject): void {
  describe('a request on several lines', () => {
    it('each inner line of an indented request gets an error, and none is executed', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}k`;
      await client.request({ op: 'set', key, value: 'kept' });
      for (const [indentation, newline] of [
        ['  ', '\n'],
        ['\t', ' \r\n\r\n'],
      ]) {
        const lines = indentedTransaction(key, indentation);
        client.sendBytes(lines.map(line => line + newline).join(''));
        const replies = await client.readReplies(lines.length);
        for (const reply of replies.slice(1, -1))
          expect(expectRejection(reply, 'BAD_JSON').message).to.match(/one line.*jq -c.*raftline txn -/);
        expect(await client.request(`  {"op":"get","key":"${key}"}`)).to.include({ value: 'kept' });
      }
    });

    for (const [title, lines, isExecuted] of [
      ['deeper than a line that ends in a bracket', ['[', ' PING'], false],
      ['deeper than a line that ends in a comma', ['{"op":"txn",', ' PING'], false],
      ['shallower than an inner line', ['{', '    "then": [', '  PING'], false],
      ['inside a branch that is not indented', ['{"op":"txn",', '"then": [', '  PING'], false],
      ['as deep as the malformed line', ['  {"op":"get",', '  PING'], true],
      ['deeper than other garbage', ['{"op":', '  PING'], true],
      ['deeper than a valid line that follows the malformed one', ['{', 'PING', '  PING'], true],
      ['deeper than a comment that ends in a bracket', ['# as in {', '  PING'], true],
      ['deeper than a comment that ends in a comma', [' // first,', '  PING'], true],
      ['below a comment in the first column of an unfinished request', ['{', '# then', '  PING'], false],
      ['deeper than a bracket that is followed by a comment', ['{ // the txn', '  PING'], false],
    ] as const) {
      it(`a valid line ${title} is ${isExecuted ? 'executed' : 'rejected'}`, async () => {
        const client = await connect();
        client.send(...lines.map(line => line.replace('PING', '{"op":"ping"}')));
        expect((await client.readReplies(lines.length)).at(-1)).to.include({ ok: isExecuted });
      });
    }
  });
}

/** What telnet sends for Ctrl-C: IAC IP, IAC DO TIMING-MARK. */
export const TELNET_INTERRUPT = Buffer.from([0xff, 0xf4, 0xff, 0xfd, 0x06]);

/** Framing, ids, ordering, and the replies to lines that are not requests. */
export function lines(subject: Subject): void {
  const { connect, uniquePrefix } = subject;
  indentedLines(subject);

  describe('line protocol framing', () => {
    it('a reply echoes the id of its request, if the request has one', async () => {
      const client = await connect();
      for (const id of [
        'a',
        '',
        '0',
        '\u0000\u{1f600}',
        'x'.repeat(128),
        0,
        1,
        -1,
        2 ** 53 - 1,
        1 - 2 ** 53,
      ]) {
        const reply = await client.request({ op: 'ping', id });
        expect(reply).to.deep.equal({ id, ok: true, rev: reply.rev, pong: true });
        expect((await client.request({ op: 'nope', id })).id).to.equal(id);
      }
      expect(await client.request({ op: 'ping' })).to.not.have.property('id');
      expect(await client.request({ op: 'nope' })).to.not.have.property('id');
    });

    it('an invalid id is rejected, and the reply has the id null', async () => {
      const client = await connect();
      for (const id of [
        '1.5',
        '9007199254740992',
        '1e999',
        'null',
        'true',
        '[]',
        '{}',
        `"${'é'.repeat(65)}"`,
      ]) {
        const reply = await client.request(`{"op":"ping","id":${id}}`);
        expectRejection(reply, 'BAD_REQUEST');
        expect(reply.id, id).to.equal(null);
      }
    });

    it('requests without an id are answered in the order sent', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const requests = Array.from({ length: 60 }, (_, n) =>
        n % 3 === 0
          ? { op: 'set', key: `${keyPrefix}k`, value: String(n) }
          : n % 3 === 1
            ? { op: 'get', key: `${keyPrefix}k` }
            : `not json ${n}`,
      );
      client.send(...requests);
      for (const [n, reply] of (await client.readReplies(requests.length)).entries()) {
        if (n % 3 === 0) expect(reply).to.have.property('mod');
        else if (n % 3 === 1) expect(reply.value).to.equal(String(n - 1));
        else expect(expectRejection(reply, 'BAD_JSON').message).to.contain(`not json ${n}`);
      }
    });

    slow.it(
      'a request without an id never sees an earlier revision than the requests before it',
      async () => {
        const client = await connect();
        const { ops } = await client.request({ op: 'hello' });
        if (!ops.includes('hash')) return; // without a log, each node has its own revisions
        const key = `${uniquePrefix()}k`;
        const others = [
          { op: 'ping' },
          { op: 'get', key },
          ...(ops.includes('leases') ? [{ op: 'get', key, read: 'stale' }, { op: 'leases' }] : []),
          { op: 'hash' },
          { op: 'watch', key },
          { op: 'status' },
          ...(ops.includes('snapshot') ? [{ op: 'snapshot' }] : []),
        ];
        const requests = Array.from({ length: 5 }, (_, round) =>
          others.flatMap((other, n) => [{ op: 'set', key, value: `${round} ${n}` }, other]),
        ).flat();
        // The last request waits for all the others, including five snapshots.
        client.send(...requests.map(request => ({ ...request, timeout: 60_000 })));
        let rev = 0;
        for (const request of requests) {
          let reply = await client.readReply(15_000);
          while (!('ok' in reply)) reply = await client.readReply(15_000); // a watch notification
          expect(reply.ok, JSON.stringify(reply)).to.equal(true);
          expect(reply.rev, request.op).to.be.at.least(rev);
          rev = reply.rev ?? 0;
        }
      },
    );

    it('every request with an id is answered exactly once', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const ids = Array.from({ length: 500 }, (_, n) => n);
      client.send(
        ...ids.map(id => ({
          op: id % 2 ? 'get' : 'set',
          id,
          key: `${keyPrefix}${id}`,
          ...(id % 2 ? {} : { value: '' }),
        })),
      );
      const replies = await client.readReplies(ids.length);
      expect(replies.map(reply => reply.id)).to.have.members(ids);
      expect(replies.every(reply => reply.ok)).to.equal(true);
    });

    it('a client that half-closes its connection gets every pending reply', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const sets = Array.from({ length: 200 }, (_, n) => ({
        op: 'set',
        key: `${keyPrefix}${n}`,
        value: String(n),
      }));
      client.send(...sets, { op: 'list', prefix: keyPrefix });
      client.end();
      const replies = (await client.readUntilClosed()).map(line => JSON.parse(line));
      expect(replies).to.have.length(201);
      expect(replies.at(-1).keys).to.have.length(200);
    });

    it('Ctrl-C in telnet closes the connection, although no newline follows it', async () => {
      const client = await connect();
      await client.request({ op: 'ping' });
      client.sendBytes(TELNET_INTERRUPT);
      expectRejection(await client.readReply(), 'BAD_ENCODING');
      expect(await client.readUntilClosed()).to.deep.equal([]);
    });

    it('the last line needs no newline', async () => {
      const client = await connect();
      client.sendBytes('{"op":"ping"}\n{"op":"ping","id":"last"}');
      client.end();
      const replies = (await client.readUntilClosed()).map(line => JSON.parse(line));
      expect(replies.map(reply => reply.id)).to.deep.equal([undefined, 'last']);
    });

    it('CR LF, bare words, spaces and blank lines are accepted', async () => {
      const client = await connect();
      client.sendBytes(
        '\r\n\n  \n{"op":"ping","id":1}\r\nping\r\n ping \n\t{"op":"ping","id":2} \r\nstatus\nquit\n',
      );
      const replies = (await client.readUntilClosed()).map(line => JSON.parse(line));
      expect(replies.map(reply => reply.id ?? Object.keys(reply)[2] ?? 'quit')).to.deep.equal([
        1,
        'pong',
        'pong',
        2,
        'node',
        'quit',
      ]);
    });

    it('a bare help prints an example line for every operation', async () => {
      const client = await connect();
      client.sendBytes('ping\n help\r\n{"op":"help"}\n');
      client.end();
      const [pong = '', ...lines] = await client.readUntilClosed();
      expect(pong).to.include('"pong":true');
      const { ops } = JSON.parse(lines.pop() ?? '');
      expect(lines.pop(), 'the last line of the text').to.include('help set');
      const examples = lines.filter((_, index) => index % 2 === 0).map(line => JSON.parse(line).op);
      expect(examples).to.have.members(Object.keys(ops));
      for (const [index, line] of lines.entries()) if (index % 2 === 1) expect(line).to.match(/^ {4}\w/);
    });

    it('an invalid line gets an error with the id null, and the connection stays open', async () => {
      const client = await connect();
      for (const line of [
        '{',
        'set a b',
        '{"op":"ping"} x',
        "{'op':'ping'}",
        '\ufeff{"op":"ping"}',
        '\u2028',
        '\u00a0ping',
        '{"op":"ping",}',
      ]) {
        const reply = await client.request(line);
        expectRejection(reply, 'BAD_JSON');
        expect(reply.id, line).to.equal(null);
      }
      for (const line of ['1', '"ping"', 'null', 'true', '[]', '[{"op":"ping"}]']) {
        expectRejection(await client.request(line), 'BAD_REQUEST');
      }
      expect((await client.request('ping')).pong).to.equal(true);
    });

    it('the error for an unknown operation suggests the nearest one', async () => {
      const client = await connect();
      for (const [typed, suggestion] of [
        ['gte', 'get'],
        ['GET', 'get'],
        ['lst', 'list'],
        ['stauts', 'status'],
        ['put', 'set'],
        ['delete', 'remove'],
        ['incr', 'add'],
        ['frobnicate', undefined],
        ['', undefined],
        ['__proto__', undefined],
        ['constructor', undefined],
        ['toString', undefined],
      ] as const) {
        const reply = await client.request({ op: typed, id: 7 });
        const { message } = expectRejection(reply, 'UNKNOWN_OP');
        expect(reply.id).to.equal(7);
        if (suggestion) expect(message).to.contain(`did you mean ${suggestion}?`);
        else expect(message).to.not.contain('did you mean');
      }
    });

    it("the error for another tool's command shows the request that it means", async () => {
      const reply = await (await connect()).request('INCR /counter');
      expect(expectRejection(reply, 'BAD_JSON').message).to.contain('{"op":"add",');
    });

    it('the error for an arrow key or a backspace in a string names those keys', async () => {
      const client = await connect();
      for (const [typed, cause] of [
        ['\x1b[D', /U\+001B.*arrow key/],
        ['\b', /U\+0008.*backspace/],
        ['\t', /a line break or a tab/],
      ] as const) {
        const reply = await client.request(`{"op":"get","key":"a${typed}"}`);
        expect(expectRejection(reply, 'BAD_JSON').message).to.match(cause);
      }
    });

    it('the error for an unknown field suggests the nearest one', async () => {
      const client = await connect();
      const key = `${uniquePrefix()}k`;
      const rejectionMessage = async (line: string | object, field: string) => {
        const error = expectRejection(await client.request(line), 'BAD_REQUEST');
        expect(error.field).to.equal(field);
        return error.message;
      };
      expect(await rejectionMessage({ op: 'set', key, value: '', iff: {} }, 'iff')).to.contain('"if"');
      expect(await rejectionMessage({ op: 'get', key, valeu: 1 }, 'valeu')).to.contain('valeu');
      expect(await rejectionMessage({ op: 'ping', key }, 'key')).to.contain('key');
      expect(await rejectionMessage('{"op":"ping","__proto__":{"id":9}}', '__proto__')).to.contain(
        '__proto__',
      );
      expect(await rejectionMessage({ op: 'list', constructor: 1 }, 'constructor')).to.contain('constructor');
      expect(await rejectionMessage({ op: 'set', key }, 'value')).to.contain('"value"');
      expect(await rejectionMessage({ op: 'get' }, 'key')).to.contain('"key"');
      expect(await rejectionMessage({ key }, 'op')).to.contain('"op"');
      expect(await rejectionMessage({ op: ['get'], key }, 'op')).to.contain('"op"');
    });

    it('if a field occurs twice, the last occurrence wins', async () => {
      const client = await connect();
      expect(await client.request('{"op":"nope","id":1,"op":"ping","id":2}')).to.include({
        id: 2,
        pong: true,
      });
    });
  });
}
