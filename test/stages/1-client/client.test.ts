import { expect } from 'chai';
import { type Client, type ClientError, connect, type Entry, RaftlineError } from '../../../client/client.ts';
import { AddressList, parseAddresses } from '../../../client/connection/addresses.ts';
import type { RunningNode } from '../../../server/node/options.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { long, slow } from '../../shared/long.ts';
import { startNode } from '../../shared/nodes.ts';
import { collect, failureOf, reply, startScriptedServer } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';
import { skip } from '../../shared/skip.ts';

describe(
  'the client',
  simulated(() => {
    let node: RunningNode;
    let client: Client;

    beforeEach(async () => {
      node = await startNode(0);
      client = connect(node.address);
    });

    afterEach(async () => {
      await client.close();
      await node.close();
    });

    it('a key can be written, read and removed, and replies carry its revisions', async () => {
      expect(await client.set('/app/db', 'pg')).to.deep.equal({ id: 1, ok: true, rev: 1, mod: 1 });
      const found = await client.get('/app/db');
      expect(found).to.include({ key: '/app/db', value: 'pg', create: 1, mod: 1, version: 1 });
      const before = await client.set('/app/db', 'my', { prev: true, if: { mod: 1 } });
      expect(before.prev).to.deep.equal({ value: 'pg', create: 1, mod: 1, version: 1 });
      expect((await client.remove('/app/db')).removed).to.equal(1);
      expect(await client.get('/app/db')).to.include({ value: null, mod: 0 });
      await Promise.all([client.set('/a/1', ''), client.set('/a/2', ''), client.set('/b', '')]);
      expect((await client.remove({ prefix: '/a/' })).removed).to.equal(2);
    });

    it('an unknown option is rejected, so that a misspelt condition is never silently ignored', async () => {
      const untyped = (options: object) => options as never;
      const calls: readonly (() => unknown)[] = [
        () => client.set('/a', '1', untyped({ ifMod: 7 })),
        () => client.remove('/a', untyped({ iff: { mod: 7 } })),
        () => client.transaction(tx => tx.set('/a', '1'), untyped({ guard: {} })),
        () => client.lock('a', untyped({ waits: 0 })),
        () => client.watch('/a', untyped({ form: 1 })).next(),
        () => connect(node.address, untyped({ usr: 'me' })),
      ];
      for (const call of calls) {
        const error = await failureOf<ClientError>(Promise.resolve().then(call));
        expect(error.code, String(call)).to.equal('BAD_REQUEST');
      }
      expect((await client.get('/a')).rev, 'nothing was written').to.equal(0);
    });

    it('an option that belongs to another method is ignored, unless it is a condition', async () => {
      const sharedOptions = {
        timeout: 5_000,
        failFast: true,
        attempts: 5,
        read: 'stale',
        from: 1,
        values: true,
      } as object;
      await client.set('/a', '1', sharedOptions);
      expect(await client.get('/a', { ...sharedOptions, read: 'linearizable' })).to.include({ value: '1' });
      expect(await client.transaction(tx => tx.get('/a'), sharedOptions)).to.equal('1');
      await client.ping(sharedOptions);
      const pendingGet = client.get('/a', { if: { mod: 7 } } as object);
      expect(await failureOf<ClientError>(pendingGet)).to.include({ code: 'BAD_REQUEST' });
    });

    long.it('clients spread over the listed nodes at random, unless shuffle is off', async () => {
      const nodes = [node, await startNode(0), await startNode(0)];
      const addresses = nodes.map(({ address }) => address);
      const lookup = async () => ['127.0.0.1', '127.0.0.2'];
      const addressesUsedBy = async (count: number, createClient: () => Client): Promise<string[]> => {
        const used: string[] = [];
        while (used.length < count) {
          const first = createClient();
          await first.ping();
          await first.close();
          used.push(first.address);
        }
        return used;
      };
      try {
        const used = await addressesUsedBy(300, () => connect(addresses));
        // Each node should get about 100 clients, with a standard deviation of 8.
        for (const address of addresses)
          expect(used.filter(usedAddress => usedAddress === address).length, address).to.be.greaterThan(40);
        const inOrder = await addressesUsedBy(20, () => connect(addresses, { shuffle: false }));
        expect(new Set(inOrder)).to.deep.equal(new Set([node.address]));
        const { port } = parseAddress(node.address);
        const addressLists = Array.from(
          { length: 60 },
          () => new AddressList(parseAddresses(`nodes.test:${port}`), { find: lookup, shuffle: true }),
        );
        await Promise.all(addressLists.map(list => list.resolveIfStale()));
        expect(new Set(addressLists.map(({ nextName }) => nextName)), 'of one name').to.have.property(
          'size',
          2,
        );
      } finally {
        await Promise.all(nodes.slice(1).map(node => node.close()));
      }
    });

    it('ping, hello, status and help describe the connected node', async () => {
      expect((await client.ping()).pong).to.equal(true);
      expect(await client.hello()).to.include({ name: 'raftline', protocol: 1, node: 'n1' });
      expect((await client.status()).members).to.deep.equal([
        { id: 'n1', address: node.address, role: 'voter' },
      ]);
      expect((await client.help()).ops).to.have.property('get');
      expect(client.address).to.equal(node.address);
    });

    long.it('a thousand requests can be pending on one connection, and each gets its own reply', async () => {
      const names = Array.from({ length: 1_000 }, (_, n) => `/n/${n}`);
      await Promise.all(names.map(name => client.set(name, `value of ${name}`)));
      const found = await Promise.all(names.map(name => client.get(name)));
      expect(found.map(reply => reply.value)).to.deep.equal(names.map(name => `value of ${name}`));
      expect((await client.status()).connections).to.equal(1);
    });

    it('replies are matched to requests by id, in any order', async () => {
      const heldReplies: (() => void)[] = [];
      const server = await startScriptedServer((request, socket) => {
        heldReplies.push(() => reply(socket, request.id, { ok: true, rev: 0, value: request.key }));
        if (heldReplies.length === 3) for (const sendReply of heldReplies.reverse()) sendReply();
      });
      const other = connect(server.address);
      const found = await Promise.all(['/a', '/b', '/c'].map(key => other.get(key)));
      expect(found.map(({ value }) => value)).to.deep.equal(['/a', '/b', '/c']);
      await other.close();
      await server.close();
    });

    it('requests made in one event-loop iteration are sent in one socket write', async () => {
      const server = await startScriptedServer((request, socket) => reply(socket, request.id));
      const other = connect(server.address);
      await other.get('/first');
      let chunks = 0;
      for (const socket of server.sockets) socket.on('data', () => (chunks += 1));
      await Promise.all(Array.from({ length: 100 }, () => other.get('/k')));
      expect(chunks).to.equal(1);
      await other.close();
      await server.close();
    });

    it('keys and values round-trip with every code point intact', async () => {
      for (const text of ['', '__proto__', 'a\nb\r\0', '\u2028', 'z\u0301 — 語 🦫', '"{}\\']) {
        await client.set(`/t/${text}`, text);
        expect((await client.get(`/t/${text}`)).value).to.equal(text);
      }
      const largeValue = '語'.repeat(170_000);
      await client.set('/large', largeValue);
      expect((await client.get('/large')).value).to.equal(largeValue);
    });

    it('a paginated list neither skips nor repeats keys', async () => {
      const names = Array.from({ length: 25 }, (_, n) => `/p/${String(n).padStart(2, '0')}`);
      await Promise.all([...names, '/q/deep/er'].map(name => client.set(name, name)));
      for (const limit of [1, 7, 25, 26]) {
        expect(await collect(client.list('/p/', { limit }))).to.deep.equal(names);
      }
      const entries: Entry[] = [];
      for await (const entry of client.list('/p/', { values: true, limit: 4 })) entries.push(entry);
      expect(entries.map(({ key, value }) => [key, value])).to.deep.equal(names.map(name => [name, name]));
      expect(await collect(client.list('', { depth: 1 }))).to.deep.equal(['/p/', '/q/']);
      expect(await collect(client.list('/none'))).to.deep.equal([]);
    });

    slow.it('list returns all entries even if they exceed the byte limit of one page', async () => {
      const value = 'x'.repeat(400_000);
      for (const name of ['/v/1', '/v/2', '/v/3', '/v/4']) await client.set(name, value);
      const sizes: (number | undefined)[] = [];
      for await (const { value: found } of client.list('/v/', { values: true })) sizes.push(found?.length);
      expect(sizes).to.deep.equal([400_000, 400_000, 400_000, 400_000]);
    });

    it('a failed call rejects with a typed error that carries the details of the reply', async () => {
      await client.set('/app/db', 'pg');
      const error = await failureOf<ClientError>(client.set('/app/db', 'my', { if: { mod: 41 } }));
      expect(error).to.be.instanceOf(RaftlineError);
      expect(error).to.include({ code: 'CONFLICT', definite: true, retry: false, op: 'set' });
      expect(error.failure).to.include({ key: '/app/db', mod: 1 });
      expect(error.address).to.equal(node.address);
      expect(error.message).to.include('/app/db has mod revision 1, expected 41');
      expect(JSON.parse(error.line ?? '').error.code).to.equal('CONFLICT');
    });

    it('a client rejects invalid requests and addresses without contacting a node', async () => {
      const tooLongError = await failureOf<ClientError>(client.set('/k', '\u0001'.repeat(500_000)));
      expect(tooLongError).to.include({ code: 'LINE_TOO_LONG', definite: true });
      for (const timeout of [0, -1, 1.5, Number.NaN, Number.POSITIVE_INFINITY]) {
        expect(await failureOf<ClientError>(client.get('/k', { timeout }))).to.include({
          code: 'BAD_REQUEST',
        });
      }
      expect(await failureOf<ClientError>(client.request('get', { id: 7 }))).to.include({
        code: 'BAD_REQUEST',
      });
      expect(await failureOf<ClientError>(client.set('/k', '\ud800'))).to.include({ code: 'BAD_REQUEST' });
      expect(() => connect('127.0.0.1')).to.throw(RaftlineError, 'it has no port');
      expect(() => connect('')).to.throw(RaftlineError, 'no address');
      expect(() => connect(['127.0.0.1:0'])).to.throw(RaftlineError, 'port 0');
      expect(await client.get('/k'), 'the client still works').to.include({ value: null });
    });

    it('a client accepts addresses in every notation, and tries them in turn', async () => {
      const deadAddress = await freeAddress();
      const notations = [
        `${deadAddress},${node.address}`,
        [deadAddress, `tcp://${node.address}`],
        [`http://${deadAddress}/`, ` ${node.address} `],
        `${node.address},${node.address},`,
      ];
      for (const addresses of notations) {
        const other = connect(addresses, { failFast: true });
        expect((await other.ping()).pong).to.equal(true);
        expect(other.address).to.equal(node.address);
        await other.close();
      }
    });
  }),
);

describe('the client on a real socket', () => {
  it('a client can connect to an IPv6 address', async function () {
    const ipv6Node = await startNode(0, { listen: parseAddress('[::1]:0') }).catch(() => undefined);
    if (ipv6Node === undefined) {
      skip(this, 'this machine has no IPv6 loopback');
    }
    const other = connect(ipv6Node.address);
    await other.set('/six', '6');
    expect(other.address).to.match(/^\[::1\]:\d+$/);
    await other.close();
    await ipv6Node.close();
  });
});
