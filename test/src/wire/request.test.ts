import { expect } from 'chai';
import { OPS } from '../../../src/wire/ops.ts';
import { checkRequest } from '../../../src/wire/request.ts';
import { isHttp, parseRequestLine } from '../../../src/wire/request-line.ts';
import { withSeed } from '../../../tools/shared/random.ts';
import { IS_MUTATION_RUN, long, RUNS_LONG_TESTS } from '../../shared/long.ts';

describe('recognising HTTP requests', () => {
  it('a line with an HTTP method and version is an HTTP request, whatever its path', () => {
    for (const line of [
      'GET / HTTP/1.1\r',
      'POST /v1 HTTP/1.0',
      'options * HTTP/1.1',
      'M-SEARCH * HTTP/1.1',
      'PRI * HTTP/2.0',
      `PUT /${'x'.repeat(1_000_000)} HTTP/1.1`,
      'GET /a b\u2028c HTTP/1.1',
      'GET  / HTTP/1.1',
    ]) {
      expect(isHttp(line), line.slice(0, 40)).to.equal(true);
    }
  });

  it('a line-protocol request is not mistaken for an HTTP request', () => {
    for (const line of [
      'ping',
      '{"op":"set","key":"GET / HTTP/1.1","value":"GET / HTTP/1.1"}',
      ' GET / HTTP/1.1',
      '"GET / HTTP/1.1"',
      'GET / HTTP',
      'HTTP/1.1 200 OK',
    ]) {
      expect(isHttp(line), line).to.equal(false);
    }
  });

  it('a long line is checked for HTTP in linear time', () => {
    for (const line of ['x'.repeat(1_000_000), 'x '.repeat(500_000), `x ${' HTTP/'.repeat(170_000)}`]) {
      expect(isHttp(line)).to.equal(false);
    }
  });
});

describe('reading request lines', () => {
  const read = (line: string, stage = 0) => parseRequestLine(line, stage);

  it('a line parses into a request and its id, with conditions normalised to a list', () => {
    const line = '{"op":"set","id":"a","key":"/k","value":"v","if":{"mod":1},"timeout":5}';
    expect(read(line)).to.deep.equal({
      id: 'a',
      request: { op: 'set', id: 'a', key: '/k', value: 'v', if: [{ mod: 1 }], timeout: 5 },
    });
    expect(read(' ping\r')).to.deep.equal({ id: undefined, request: { op: 'ping' } });
  });

  it('the example line of every operation is valid', () => {
    for (const { example } of Object.values(OPS)) {
      expect(read(example, 8), example).to.have.property('request');
      expect(checkRequest(JSON.parse(example), 8)).to.deep.equal(
        (read(example, 8) as { request: unknown }).request,
      );
    }
  });

  it('the error for a rejected line keeps the request id if the id is valid', () => {
    expect(read('{"op":"nope","id":5}').id).to.equal(5);
    expect(read('{"op":"nope"}').id).to.equal(undefined);
    expect(read('{"op":"ping","id":{}}').id).to.equal(null);
    expect(read('[]').id).to.equal(null);
    expect(read('{').id).to.equal(null);
  });

  it('an unknown field is reported before other errors, with a list of the valid fields', () => {
    const rejected = read('{"op":"get","zzzzzz":1}');
    if (!('failure' in rejected)) throw new Error('expected a rejection');
    expect(rejected.failure).to.include({ code: 'BAD_REQUEST', field: 'zzzzzz' });
    expect(rejected.failure.message).to.contain('op, id, key, read, timeout, forward');
  });

  it('an operation in a transaction needs a valid op name, and accepts only that op’s fields', () => {
    const parseThen = (op: string) => read(`{"op":"txn","then":[${op}]}`, 8);
    for (const op of ['{"key":"/k"}', '{"op":"constructor"}', '{"op":"watch"}', '{"op":["get"],"key":"/k"}'])
      expect(parseThen(op), op).to.have.nested.property('failure.field', 'then[0].op');
    for (const field of ['__proto__', 'constructor', 'value', 'timeout'])
      expect(parseThen(`{"op":"get","key":"/k","${field}":1}`)).to.have.nested.property(
        'failure.field',
        `then[0].${field}`,
      );
  });

  long.unless(IS_MUTATION_RUN)('a line with any white space is read in linear time', () => {
    for (const space of [' ', '\t', '\r', ' \t\r']) {
      const run = space.repeat(1_000_000 / space.length);
      for (const line of [`x${run}x`, `{${run}x`, `${run}x${run}`, `${run}x${run}x`]) {
        expect(read(line)).to.have.nested.property('failure.code', 'BAD_JSON');
      }
    }
  });

  it('an error message is well-formed text, even if the request contains a lone surrogate', () => {
    const loneSurrogate = '\\ud800';
    for (const request of [
      `{"op":"ping","${loneSurrogate}":1}`,
      `{"op":"${loneSurrogate}"}`,
      `{"op":"get","key":"${loneSurrogate}"}`,
      `{"op":"get","key":{"${loneSurrogate}":1}}`,
      `{"op":"get","${loneSurrogate}":${'['.repeat(20)}${']'.repeat(20)}}`,
      `{"op":"set","key":"/a","value":"","if":{"${loneSurrogate}":1}}`,
      `{"op":"txn","then":[{"op":"get","${loneSurrogate}":1}]}`,
      `{"op":"init","nodes":{"${loneSurrogate}":"a:1"}}`,
      `{"op":"init","nodes":{"n1":"${loneSurrogate}"}}`,
      `{"op":"init","nodes":{"n1":"${loneSurrogate}:1"}}`,
      `{"op":"add-learner","node":{"id":"n1","${loneSurrogate}":"a:1"}}`,
    ]) {
      const rejected = read(request, 8);
      if (!('failure' in rejected)) throw new Error(`${request} was accepted`);
      for (const detail of Object.values(rejected.failure)) {
        if (typeof detail === 'string') expect(detail.isWellFormed(), `${request}: ${detail}`).to.equal(true);
      }
    }
  });

  it('the error for an empty list or object says that it is empty', () => {
    const empty = (line: string) => (read(line, 8) as { failure: { message: string } }).failure.message;
    expect(empty('{"op":"remove","key":"/a","if":[]}')).to.contain('a list of them, not an empty list');
    expect(empty('{"op":"init","nodes":{}}')).to.contain('not an empty object');
    expect(empty('{"op":"get","key":{"a":1}}')).to.contain('not an object');
  });

  it('error messages have a limited length, whatever the request', () => {
    const longValue = 'x'.repeat(500_000);
    for (const line of [
      longValue,
      `{"op":"${longValue}"}`,
      `{"op":"get","${longValue}":1}`,
      `{"op":"get","key":{"${longValue}":1}}`,
    ]) {
      const rejected = read(line);
      if (!('failure' in rejected)) throw new Error('expected a rejection');
      expect(JSON.stringify(rejected.failure).length).to.be.lessThan(600);
    }
  });

  long.it('a write within the line length limit is rejected if it exceeds the log record limit', () => {
    const condition = '{"key":"/a","mod":9e15,"create":9e15,"version":9e15}';
    const op = `{"op":"set","key":"/a","value":"","if":[${Array(128).fill(condition).join()}]}`;
    const line = (count: number) => `{"op":"txn","then":[${Array(count).fill(op).join()}]}`;
    expect(line(128).length).to.be.lessThan(1_048_576);
    expect(read(line(128), 4)).to.have.nested.include({
      'failure.code': 'TOO_LARGE',
      'failure.limit': 1_048_576,
    });
    expect(read(line(64), 4)).to.have.property('request');
    const nuls = { op: 'set', key: '/a', value: '\0'.repeat(170_000) };
    const txnWithOps = (count: number) =>
      Object.fromEntries([
        ['op', 'txn'],
        ['then', Array(count).fill(nuls)],
      ]);
    expect(() => checkRequest(txnWithOps(2), 4)).to.throw('as a log entry');
    expect(checkRequest(txnWithOps(1), 4)).to.have.property('op', 'txn');
  });

  long.it('parsing random lines never throws', () =>
    withSeed(random => {
      const parts = [
        '{',
        '}',
        '[',
        ']',
        '"op"',
        '"get"',
        '"key"',
        ':',
        ',',
        '1',
        'null',
        '"',
        '\\',
        '"if"',
        '"id"',
        ' ',
      ];
      for (let time = 0; time < (RUNS_LONG_TESTS ? 20_000 : 2_000); time += 1) {
        const line = random.text(parts, 14);
        expect(read(line), line).to.have.property('id');
      }
    }),
  );
});
