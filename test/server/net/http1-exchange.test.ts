import { EventEmitter } from 'node:events';
import { expect } from 'chai';
import { Http1Exchange } from '../../../server/net/http1-exchange.ts';
import { TestHost } from './test-host.ts';

const MIB = 1_048_576;

describe('an HTTP/1.1 response', () => {
  let host: TestHost;
  let exchange: Http1Exchange;
  let response: EventEmitter;
  let events: (string | number)[];
  let completeWrite: () => void;

  beforeEach(() => {
    [host, events] = [new TestHost(), []];
    const write = (chunk: Buffer, done: () => void): void => {
      events.push(chunk.length);
      completeWrite = done;
    };
    const end = (): unknown => events.push('end');
    response = Object.assign(new EventEmitter(), { req: new EventEmitter(), write, end });
    exchange = new Http1Exchange(host.connect(), response as never);
    const handler = { handleDrain: () => events.push('drain'), handleCancel: () => events.push('cancel') };
    exchange.handler = handler as never;
  });

  it('it is written in chunks of 256 KiB, each when the client has read the previous one', () => {
    exchange.write(Buffer.alloc(300_000));
    exchange.endBody();
    expect([events, host.bytesOf('replies')]).to.deep.equal([[262_144], 300_000]);
    completeWrite();
    expect([events, host.bytesOf('replies')]).to.deep.equal([[262_144, 37_856, 'end'], 37_856]);
  });

  it('Node.js gets few short messages at a time, each as a chunk of its own', () => {
    const sizes = Array.from({ length: 100 }, (_, index) => index + 1);
    for (const size of sizes) exchange.write(Buffer.alloc(size));
    exchange.endBody();
    expect(events).to.deep.equal(sizes.slice(0, 32));
    for (let count = 32; count < sizes.length; count += 1) completeWrite();
    expect(events).to.deep.equal([...sizes, 'end']);
  });

  it('it is full from 1 MiB of unread output, and drains once below that', () => {
    exchange.write(Buffer.alloc(MIB + 262_144));
    const isFullAfterWrite = (): boolean => {
      completeWrite();
      return exchange.isFull;
    };
    expect([1, 2, 3].map(isFullAfterWrite)).to.deep.equal([true, false, false]);
    expect(events.filter(event => event === 'drain')).to.have.length(1);
  });

  it('output that a closed response has not written is released once', () => {
    exchange.write(Buffer.alloc(300_000));
    response.emit('close');
    completeWrite();
    expect([events, host.bytesOf('replies'), host.bytesOf('calls')]).to.deep.equal([
      [262_144, 'cancel'],
      0,
      0,
    ]);
  });
});
