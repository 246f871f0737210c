import { expect } from 'chai';
import { Account } from '../../../server/memory/ledger.ts';
import type { Handshake, MembershipView } from '../../../server/peers/handshake.ts';
import { type Dial, type LinkEvents, Peers, type PeersOptions } from '../../../server/peers/peers.ts';
import type { Frame } from '../../../server/ports/transport.ts';
import type { Clock } from '../../../src/ports/clock.ts';

/** Creates n1's `Peers` with an incoming connection from n2. `heard` records the messages that n1 receives. */
function peersWithLog(options: Partial<PeersOptions>) {
  const received: unknown[] = [];
  let isClosed = false;
  let greeting: Handshake | undefined;
  const link = { isUp: true, send: () => true, redial: () => {}, reset: () => {}, close: () => {} };
  const codec = {
    encode: (message: unknown): Frame => ({ header: { type: message, message }, lines: [] }),
    decode: (header: unknown): unknown => (header as { message: unknown }).message,
  };
  const listener = {
    onMessage: (_from: string, message: unknown) => received.push(message),
    onLinkUp: () => {},
    onLinkDown: () => {},
  };
  const dial: Dial = (_, handshake) => {
    greeting = handshake;
    return link;
  };
  const peers = new Peers({ id: 'n1', cluster: 'c', dial, ...options }, codec, listener);
  peers.addContact({ id: 'n2', address: '127.0.0.1:7002' });
  const connection = {
    destroy: () => {
      isClosed = true;
    },
  };
  const hello = {
    op: 'peer',
    protocol: 1,
    incarnation: 'first',
    cluster: 'c',
    from: 'n2',
    to: 'n1',
    instance: 'two',
  };
  const { outcome, session } = peers.accept(hello, connection);
  return {
    peers,
    hello,
    session,
    outcome,
    heard: received,
    isClosed: () => isClosed,
    /** The data-directory id that n1 expects when it calls n2. */
    expected: () => greeting?.expects,
    say: (message: unknown) => session?.receive(codec.encode(message)),
  };
}

describe('a message that a full link drops', () => {
  function closesConnectionOfPeer(type: string, isSent: boolean): boolean {
    const link = { isUp: true, send: () => isSent, redial() {}, reset() {}, close() {} };
    const node = peersWithLog({ dial: () => link });
    node.peers.send('n2', type);
    return node.isClosed();
  }

  it("closes the peer's connection if it is the reply to a forwarded request, which nothing resends", () => {
    expect({
      droppedReply: closesConnectionOfPeer('forwarded', false),
      sentReply: closesConnectionOfPeer('forwarded', true),
      droppedEntries: closesConnectionOfPeer('append', false),
    }).to.deep.equal({ droppedReply: true, sentReply: false, droppedEntries: false });
  });
});

describe('stage 8: connections from nodes that were added again', () => {
  it('a connection is closed when its node is added again with another data directory', () => {
    let directoryId: string | undefined;
    const node = peersWithLog({ directoryIdOf: () => directoryId });
    node.say('first');
    directoryId = 'two';
    node.say('second');
    directoryId = undefined;
    node.say('third');
    expect(node.isClosed()).to.equal(false);
    directoryId = 'anew';
    node.say('late');
    expect(node.heard).to.deep.equal(['first', 'second', 'third']);
    expect(node.isClosed()).to.equal(true);
  });

  it('a connection from a new data directory is accepted before the configuration entry for it arrives', () => {
    let directoryId = 'earlier';
    const node = peersWithLog({ directoryIdOf: () => directoryId });
    node.say('first');
    directoryId = 'two';
    node.say('second');
    expect(node.heard).to.deep.equal(['first', 'second']);
  });

  it('the data directory id that a peer reported is expected until the peer is re-added with a new id', () => {
    let directoryId: string | undefined;
    const membershipView = (): MembershipView => ({
      address: '127.0.0.1:7001',
      member: 1,
      latestConfigIndex: 1,
      committedConfigIndex: 1,
      isRemoved: false,
      contacts: { n2: '127.0.0.1:7002' },
      instance: 'one',
      instances: { n2: directoryId ?? 'two' },
      origin: undefined,
      storeInstance: () => {},
      hold: undefined,
      storeHold: () => {},
    });
    const node = peersWithLog({ directoryIdOf: () => directoryId, membershipView });
    expect(node.expected()).to.equal('two');
    directoryId = 'anew';
    expect(node.isClosed()).to.equal(false);
    expect(node.expected()).to.equal('anew');
  });
});

describe('the connections from a peer', () => {
  function connectControl({ peers, hello }: ReturnType<typeof peersWithLog>) {
    const connection = {
      isClosed: false,
      destroy: () => {
        connection.isClosed = true;
      },
    };
    return { connection, ...peers.accept({ ...hello, control: true }, connection) };
  }

  it('only a node with a log offers a control connection', () => {
    expect(peersWithLog({ level: () => 1 }).outcome).to.include({ control: true });
    expect(peersWithLog({}).outcome).not.to.have.property('control');
  });

  it('a control connection delivers messages beside the main one, and ends with it', () => {
    const node = peersWithLog({ level: () => 1 });
    const [replaced, control] = [connectControl(node), connectControl(node)];
    control.session?.receiveLine('{"message":"urgent"}');
    expect([node.heard, node.isClosed()]).to.deep.equal([['urgent'], false]);
    expect([replaced.connection.isClosed, control.connection.isClosed]).to.deep.equal([true, false]);
    node.session?.onClosed();
    expect(control.connection.isClosed).to.equal(true);
    expect(connectControl(node).outcome).to.nested.include({ ok: false, 'error.retry': true });
  });

  it('an incomplete message is charged in bytes until it is complete, or its connection ends', () => {
    const account = new Account(100);
    const { session } = peersWithLog({ account });
    const chargeAfter = (line: string) => {
      session?.receiveLine(line);
      return account.bytes;
    };
    expect(['{"lines":2}', '€', 'a', '{"lines":2}', 'ab'].map(chargeAfter)).to.deep.equal([0, 3, 0, 0, 2]);
    session?.onClosed();
    expect(account.bytes).to.equal(0);
  });
});

describe('replies to a peer whose connection can carry them', () => {
  /** Creates n1's `Peers` with a link to n2 that has not been up yet. */
  function peersWithRoutes() {
    let [route, now] = ['', 0];
    const sendOver = (name: string) => () => {
      route = name;
      return true;
    };
    let events!: LinkEvents;
    const dial: Dial = (_peer, _handshake, linkEvents) => {
      events = linkEvents;
      return { isUp: false, send: sendOver('link'), redial: () => {}, reset: () => {}, close: () => {} };
    };
    const clock = { now: () => now } as Clock;
    const { peers, hello } = peersWithLog({ dial, clock, electionTimeoutMs: 500 });
    const connect = () => peers.accept(hello, { destroy: () => {}, sendReply: sendOver('inbound') });
    connect();
    const routeAt = (time: number) => {
      now = time;
      peers.send('n2', 'reply');
      return route;
    };
    return { events, connect, routeAt };
  }

  it('take that connection until the link has been up', () => {
    const { events, routeAt } = peersWithRoutes();
    expect(routeAt(0)).to.equal('inbound');
    events.onUp();
    expect(routeAt(60_000)).to.equal('link');
  });

  it('take it again only once a broken link has had time to cause an election', () => {
    const { events, connect, routeAt } = peersWithRoutes();
    events.onUp();
    events.onDown(true);
    connect();
    expect(routeAt(3_999)).to.equal('link');
    events.onDown(false);
    expect(routeAt(4_000)).to.equal('inbound');
    events.onUp();
    expect(routeAt(4_000)).to.equal('link');
  });
});
