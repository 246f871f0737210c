import { expect } from 'chai';
import { formatAddress, isNodeId, parseAddress, parseNodes } from '../../../src/wire/address.ts';
import { RaftlineError } from '../../../src/wire/errors.ts';

function rejectionOf(action: () => unknown): string {
  try {
    action();
  } catch (error) {
    if (error instanceof RaftlineError && error.code === 'BAD_REQUEST') return error.message;
    throw error;
  }
  throw new Error('expected a rejection');
}

describe('addresses', () => {
  it('an address is host:port or [IPv6]:port, with an optional scheme', () => {
    for (const [text, host, port] of [
      ['127.0.0.1:7001', '127.0.0.1', 7001],
      ['localhost:0', 'localhost', 0],
      ['db-1.example.com:65535', 'db-1.example.com', 65535],
      ['[::1]:7001', '::1', 7001],
      ['[fe80::1%eth0]:7001', 'fe80::1%eth0', 7001],
      ['[::ffff:127.0.0.1]:1', '::ffff:127.0.0.1', 1],
      ['tcp://127.0.0.1:7001', '127.0.0.1', 7001],
      ['http://[::1]:7001/', '::1', 7001],
      ['TCP://a:1', 'a', 1],
      [' a:1 ', 'a', 1],
    ] as const) {
      expect(parseAddress(text), text).to.deep.equal({ host, port });
    }
  });

  it('a formatted address is parsed back unchanged', () => {
    for (const text of ['127.0.0.1:7001', '[::1]:7001', 'n1.example:1']) {
      expect(formatAddress(parseAddress(text))).to.equal(text);
    }
  });

  it('an invalid address is rejected with the reason', () => {
    expect(rejectionOf(() => parseAddress('localhost'))).to.contain('localhost:7001');
    expect(rejectionOf(() => parseAddress('::1'))).to.contain('[::1]:7001');
    expect(rejectionOf(() => parseAddress('a:65536'))).to.contain('65536');
    for (const text of [
      '',
      ':7001',
      'a:',
      'a:b',
      'a:-1',
      'a:1:2',
      'a b:1',
      '[::1]',
      '[::1]7001',
      'ftp://a:1',
      'a:1/x',
    ]) {
      expect(
        rejectionOf(() => parseAddress(text)),
        text,
      ).to.contain('is not an address');
    }
    expect(rejectionOf(() => parseAddress('x'.repeat(10_000))).length).to.be.lessThan(300);
  });
});

describe('node ids', () => {
  it('a node id has 1 to 64 of the characters A-Z a-z 0-9 . _ -, and is neither . nor ..', () => {
    for (const id of ['n1', '1', 'A.b_c-d', '...', '-', 'x'.repeat(64)])
      expect(isNodeId(id), id).to.equal(true);
    for (const id of ['', '.', '..', '../a', 'a/b', 'a b', 'é', 'n\u0000', 'n1\n', 'x'.repeat(65)]) {
      expect(isNodeId(id), id).to.equal(false);
    }
  });
});

describe('lists of nodes', () => {
  it('a list of nodes has items of the form id=address', () => {
    expect(parseNodes('n1=127.0.0.1:7001, n2=tcp://[::1]:7002')).to.deep.equal([
      { id: 'n1', address: '127.0.0.1:7001' },
      { id: 'n2', address: '[::1]:7002' },
    ]);
  });

  it('a node list parses the same after PowerShell has replaced its commas with spaces', () => {
    expect(parseNodes('n1=a:1 n2=b:2')).to.deep.equal(parseNodes('n1=a:1,n2=b:2'));
  });

  it('a list of nodes may have spaces and line breaks around each item', () => {
    expect(parseNodes('\n  n1 = a:1 ,\n  n2=b:2\n')).to.deep.equal(parseNodes('n1=a:1,n2=b:2'));
  });

  it('an invalid list of nodes is rejected with the reason', () => {
    for (const [text, message] of [
      ['n1', 'id=host:port'],
      ['', 'id=host:port'],
      ['n1=a:1,', 'id=host:port'],
      ['a/b=a:1', 'node id'],
      ['=a:1', 'node id'],
      ['..=a:1', 'neither . nor ..'],
      ['n1=a', 'no port'],
      ['n1=a:0', 'port 0'],
      ['n1=a:1,n1=a:2', 'n1 is listed twice'],
      ['n1=a:1,n2=tcp://a:1', 'a:1 is listed twice'],
    ] as const) {
      expect(
        rejectionOf(() => parseNodes(text)),
        text,
      ).to.contain(message);
    }
  });
});
