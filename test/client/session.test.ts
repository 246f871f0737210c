import { expect } from 'chai';
import { type Client, type ClientError, connect } from '../../client/client.ts';
import { freeAddress } from '../../tools/shared/free-ports.ts';
import { eventually, timeoutFactor } from '../shared/cluster.ts';
import {
  failureOf,
  rejection,
  reply,
  type ScriptedServer,
  startScriptedServer,
} from '../shared/scripted-server.ts';

describe('the session of a client', () => {
  const open: { close(): Promise<void> }[] = [];

  function closing<T extends { close(): Promise<void> }>(what: T): T {
    open.push(what);
    return what;
  }

  afterEach(async () => {
    for (const one of open.splice(0).reverse()) await one.close();
  });

  const client = (...args: Parameters<typeof connect>): Client => closing(connect(...args));
  const DONE = { ok: true, rev: 1, mod: 1 };

  /** A server that opens the sessions 1, 2, …; `act` gets every other request, and the count of those before it. */
  async function server(
    act: (...args: [...Parameters<NonNullable<Parameters<typeof startScriptedServer>[0]>>]) => void,
    level?: () => number,
  ): Promise<ScriptedServer> {
    let sessions = 0;
    let others = 0;
    return closing(
      await startScriptedServer(
        (request, socket) => {
          if (request.op === 'session') {
            sessions += 1;
            reply(socket, request.id, { ok: true, rev: 0, session: sessions, ttl: request.ttl ?? 3_600 });
          } else {
            others += 1;
            act(request, socket, others);
          }
        },
        { hasSessions: true, ...(level && { level }) },
      ),
    );
  }

  const numbers = ({ received: heard }: ScriptedServer) =>
    heard.flatMap(({ op, session, seq }) => (op === 'session' ? [] : [[session, seq]]));

  it('the first write opens a session, and every write has a sequence number in it', async () => {
    const node = await server((request, socket) => reply(socket, request.id, { ...DONE, value: null }));
    const user = client(node.address);
    await user.get('/k');
    expect(node.received.map(({ op }) => op)).to.deep.equal(['get']);
    await Promise.all([user.set('/a', '1'), user.set('/b', '2'), user.remove('/c'), user.get('/k')]);
    expect(node.received.filter(({ op }) => op === 'session')).to.have.length(1);
    const changes = node.received.filter(({ op }) => op === 'set' || op === 'remove');
    expect(changes.map(({ session, seq }) => [session, seq])).to.deep.equal([
      [1, 1],
      [1, 2],
      [1, 3],
    ]);
    for (const { op, session } of node.received) if (op === 'get') expect(session).to.equal(undefined);
  });

  it('session: false sends writes without a session, and ttl sets how long a session lasts', async () => {
    const node = await server((request, socket) => reply(socket, request.id, DONE));
    await client(node.address, { session: false }).set('/k', 'v');
    expect(node.received.map(({ op }) => op)).to.deep.equal(['set']);
    await client(node.address, { session: { ttl: 60 } }).set('/k', 'v');
    expect(node.received[1]).to.include({ op: 'session', ttl: 60 });
  });

  it('a session and sequence number given by the caller are sent unchanged', async () => {
    const node = await server((request, socket) => reply(socket, request.id, DONE));
    await client(node.address).request('set', { key: '/k', value: 'v', session: 9, seq: 4 });
    expect(node.received.map(({ op, session, seq }) => [op, session, seq])).to.deep.equal([['set', 9, 4]]);
  });

  it('a write whose connection is lost is retried with the same sequence number', async () => {
    const node = await server((request, socket, nth) => {
      if (nth === 1) socket.destroy();
      else reply(socket, request.id, DONE);
    });
    expect((await client(node.address).set('/k', 'v')).mod).to.equal(1);
    expect(numbers(node)).to.deep.equal([
      [1, 1],
      [1, 1],
    ]);
  });

  it('a write with an unknown outcome is retried with the same sequence number', async () => {
    const node = await server((request, socket, nth) =>
      reply(socket, request.id, nth === 1 ? rejection('LEADER_LOST', false, true) : DONE),
    );
    await client(node.address).set('/k', 'v');
    expect(numbers(node)).to.deep.equal([
      [1, 1],
      [1, 1],
    ]);
  });

  it('a write moves to another node if the first one has lost the leadership', async () => {
    const deposed = await server((request, socket) =>
      reply(socket, request.id, rejection('LEADER_LOST', false, true, { leader: null })),
    );
    const other = await server((request, socket) => reply(socket, request.id, DONE));
    await client([deposed.address, other.address], { shuffle: false }).set('/k', 'v');
    expect(numbers(deposed)).to.deep.equal([[1, 1]]);
    expect(numbers(other)).to.deep.equal([[1, 1]]);
  });

  it('a write moves to another node if the first one does not respond', async () => {
    const other = await server((request, socket) => reply(socket, request.id, DONE));
    const silent = await server(() => {});
    const fallingSilent = await server((request, socket) => {
      if (request.op === 'get') reply(socket, request.id);
    });
    const changes = [silent, fallingSilent].map(async node => {
      const user = client([node.address, other.address], { shuffle: false });
      const change = user.set('/k', node.address);
      await node.waitForRequests(2);
      if (node === fallingSilent) await user.get('/k');
      await change;
    });
    await Promise.all(changes);
    for (const node of [silent, fallingSilent]) {
      const [seq] = node.received.flatMap(({ op, session, seq }) => (op === 'set' ? [[session, seq]] : []));
      expect(seq).to.deep.equal([1, 1]);
      const moved = other.received.filter(({ op, value }) => op === 'set' && value === node.address);
      expect(moved.map(({ session, seq }) => [session, seq])).to.deep.equal([[1, 1]]);
    }
  });

  it('a write that times out after an unanswered attempt has an unknown outcome', async () => {
    const timeout = Math.ceil(300 * timeoutFactor());
    const node = await server((_, socket) => socket.destroy());
    const cut = await failureOf<ClientError>(client(node.address).set('/k', 'v', { timeout }));
    expect(cut).to.include({ definite: false });
    expect(cut.message).to.include('may or may not have been applied');

    const busy = await server((request, socket, nth) => {
      if (nth === 1) socket.destroy();
      else reply(socket, request.id, rejection('BUSY', true, true));
    });
    const rejected = await failureOf<ClientError>(client(busy.address).set('/k', 'v', { timeout }));
    expect(rejected, 'the refusal is of the last attempt alone').to.include({
      code: 'BUSY',
      definite: false,
    });

    const conflict = await server((request, socket, nth) => {
      if (nth === 1) socket.destroy();
      else reply(socket, request.id, rejection('CONFLICT', true, false));
    });
    const settled = await failureOf<ClientError>(client(conflict.address).set('/k', 'v'));
    expect(settled, 'a conflict is the result itself').to.include({ code: 'CONFLICT', definite: true });
  });

  it('a write that was rejected with an expired session is retried in a new one', async () => {
    const node = await server((request, socket) =>
      reply(socket, request.id, request.session === 1 ? rejection('SESSION_EXPIRED', true, false) : DONE),
    );
    const user = client(node.address);
    await Promise.all([user.set('/a', '1'), user.set('/b', '2')]);
    expect(numbers(node).sort()).to.deep.equal([
      [1, 1],
      [1, 2],
      [2, 1],
      [2, 2],
    ]);
    expect(node.received.filter(({ op }) => op === 'session')).to.have.length(2);
  });

  it('a write that may have been applied in an expired session is not retried', async () => {
    const node = await server((request, socket, nth) => {
      if (nth === 1) socket.destroy();
      else if (request.session === 1) reply(socket, request.id, rejection('SESSION_EXPIRED', true, false));
      else reply(socket, request.id, DONE);
    });
    const user = client(node.address);
    const error = await failureOf<ClientError>(user.set('/k', 'v'));
    expect(error).to.include({ code: 'SESSION_EXPIRED', definite: false });
    expect(error.message).to.include('may or may not have been applied');
    expect(numbers(node)).to.deep.equal([
      [1, 1],
      [1, 1],
    ]);
    await user.set('/k', 'again');
    expect(numbers(node).at(-1)).to.deep.equal([2, 1]);
  });

  it('no request is sent to a reconnected node before it has confirmed its cluster', async () => {
    const heard: string[] = [];
    let connections = 0;
    const origins = new WeakMap<object, string>();
    const node = closing(
      await startScriptedServer(
        (request, socket) => {
          if (!origins.has(socket)) {
            connections += 1;
            origins.set(socket, connections < 3 ? 'one' : 'two');
          }
          heard.push(`${connections} ${request.op}`);
          const status = { ok: true, rev: 1, cluster: 'c', origin: origins.get(socket), stage: 8 };
          if (request.op === 'status' && connections === 1) reply(socket, request.id, status);
          else if (request.op === 'status') setTimeout(() => reply(socket, request.id, status), 20);
          else if (request.op === 'session')
            reply(socket, request.id, { ok: true, rev: 0, session: 1, ttl: 60 });
          else if (request.value === 'last') socket.destroy();
          else reply(socket, request.id, DONE);
        },
        { hasSessions: true, greets: false },
      ),
    );
    const user = client(node.address);
    await user.set('/a', 'first');
    const cut = failureOf<ClientError>(user.set('/a', 'last'));
    // Twice its connection is cut: then the same cluster answers, and then another.
    expect(await cut).to.include({ code: 'CLUSTER_MISMATCH', definite: false });
    expect(heard).to.deep.equal(['1 status', '1 session', '1 set', '1 set', '2 status', '2 set', '3 status']);
    await user.set('/a', 'anew');
    expect(heard.slice(7)).to.deep.equal(['3 session', '3 set']);
  });

  it('at most 1,024 writes are sent beyond the first unanswered one', async () => {
    let first: (() => void) | undefined;
    const node = await server((request, socket) => {
      const answer = () => reply(socket, request.id, DONE);
      if (request.seq === 1) first = answer;
      else answer();
    });
    const user = client(node.address);
    const all = Array.from({ length: 1_500 }, (_, n) => user.set(`/k/${n}`, ''));
    await Promise.all(all.slice(1, 1_024));
    await user.get('/k');
    expect(Math.max(...numbers(node).map(([, seq]) => Number(seq ?? 0)))).to.equal(1_024);
    first?.();
    await Promise.all(all);
    expect(numbers(node)).to.have.length(1_501);
  });

  it('a client acknowledges the sequence number up to which it has all replies, in whatever order they arrive', async () => {
    const late: (() => void)[] = [];
    const node = await server(
      (request, socket) => {
        const answer = () => reply(socket, request.id, DONE);
        if (request.seq === 20) late.push(answer);
        else answer();
      },
      () => 4,
    );
    const user = client(node.address);
    const lastAcknowledged = () => Math.max(...node.received.map(({ answered }) => Number(answered ?? 0)));
    for (let seq = 1; seq < 20; seq += 1) await user.set('/k', `${seq}`);
    expect(lastAcknowledged()).to.be.within(10, 18);
    const pending = user.set('/k', 'late');
    for (let seq = 21; seq < 60; seq += 1) await user.set('/k', `${seq}`);
    expect(lastAcknowledged(), 'below the number without an answer').to.be.within(10, 19);
    late[0]?.();
    await pending;
    for (let seq = 60; seq < 70; seq += 1) await user.set('/k', `${seq}`);
    expect(lastAcknowledged()).to.be.within(59, 68);
    for (const { answered, seq } of node.received)
      expect(Number(answered ?? 0)).to.be.lessThan(Number(seq ?? 1));
  });

  it('a client sends no acknowledgements to a cluster at an older feature level', async () => {
    const node = await server(
      (request, socket) => reply(socket, request.id, DONE),
      () => 3,
    );
    const user = client(node.address);
    for (let seq = 1; seq < 40; seq += 1) await user.set('/k', `${seq}`);
    expect(node.received.filter(({ answered }) => answered !== undefined)).to.deep.equal([]);
  });

  it('a client that started before its cluster was upgraded learns of the new feature level by itself', async () => {
    let level = 1;
    const node = await server(
      (request, socket) => reply(socket, request.id, DONE),
      () => level,
    );
    const user = client(node.address);
    for (let seq = 1; seq < 20; seq += 1) await user.set('/k', `${seq}`);
    expect(node.received.some(({ answered }) => answered !== undefined)).to.equal(false);
    level = 4;
    await eventually('it says what it has received', async () => {
      await user.set('/k', 'v');
      return node.received.some(({ answered }) => answered !== undefined);
    });
  });

  it('writes are sent without sequence numbers to a node without sessions', async () => {
    const old = closing(await startScriptedServer((request, socket) => reply(socket, request.id, DONE)));
    const user = client(old.address);
    await Promise.all([user.set('/a', '1'), user.set('/b', '2')]);
    expect(old.received.map(({ op, seq }) => [op, seq])).to.deep.equal([
      ['set', undefined],
      ['set', undefined],
    ]);
  });

  it('writes are sent without a session while the cluster has no capacity for another one', async () => {
    const node = closing(
      await startScriptedServer(
        (request, socket, nth) => {
          if (request.op === 'session') {
            reply(socket, request.id, rejection('BUSY', true, true, { limit: 100_000 }));
          } else if (nth < 4) reply(socket, request.id, DONE);
          else socket.destroy();
        },
        { hasSessions: true },
      ),
    );
    const user = client(node.address);
    await Promise.all([user.set('/a', '1'), user.set('/b', '2')]);
    const lost = await failureOf<ClientError>(user.set('/c', '3'));
    expect(lost, 'not repeated').to.include({ code: 'LEADER_LOST', definite: false });
    expect(node.received.map(({ op, session, seq }) => [op, session, seq])).to.deep.equal([
      ['session', undefined, undefined],
      ['set', undefined, undefined],
      ['set', undefined, undefined],
      ['set', undefined, undefined],
    ]);
  });

  it('a write that gets no session fails with the error of the node and a definite outcome', async () => {
    const node = closing(
      await startScriptedServer(
        (request, socket) => reply(socket, request.id, rejection('NO_LEADER', true, true)),
        {
          hasSessions: true,
        },
      ),
    );
    const timeout = Math.ceil(300 * timeoutFactor());
    const error = await failureOf<ClientError>(client(node.address).set('/k', 'v', { timeout }));
    expect(error).to.include({ code: 'NO_LEADER', definite: true, op: 'set' });

    const silent = closing(await startScriptedServer(() => {}, { hasSessions: true }));
    const overdue = await failureOf<ClientError>(client(silent.address).set('/k', 'v', { timeout }));
    expect(overdue).to.include({ code: 'TIMEOUT', definite: true, op: 'set' });

    const [one, two] = [await freeAddress(), await freeAddress()];
    const nowhere = client([one, two], { failFast: true });
    expect(await failureOf<ClientError>(nowhere.set('/k', 'v'))).to.include({
      code: 'NODE_UNREACHABLE',
      definite: true,
      op: 'set',
    });
  });

  it('a write that waits for a session ends when it is aborted or the client is closed', async () => {
    const silent = closing(await startScriptedServer(() => {}, { hasSessions: true }));
    const user = client(silent.address);
    const abort = new AbortController();
    const raised = failureOf<ClientError>(user.set('/k', 'v', { signal: abort.signal }));
    const left = failureOf<ClientError>(user.set('/k', 'v'));
    await silent.waitForRequests(1);
    abort.abort();
    expect(await raised).to.include({ name: 'AbortError', definite: true });
    await user.close();
    expect(await left).to.include({ code: 'SHUTTING_DOWN', definite: true });
  });
});
