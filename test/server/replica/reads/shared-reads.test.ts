import { expect } from 'chai';
import { encodeReplyLine } from '../../../../server/api/reply-line.ts';
import { sharedReplyOf } from '../../../../server/memory/shared-reply.ts';
import { Reads } from '../../../../server/replica/reads/reads.ts';
import { type Command, MAX_FEATURE_LEVEL } from '../../../../server/state/command-levels.ts';
import { apply } from '../../../../server/state/commands.ts';
import { type Query, readStore } from '../../../../server/state/queries.ts';
import { estimateReplyBytes } from '../../../../server/state/reply-size.ts';
import { Store } from '../../../../server/state/store.ts';
import type { Request } from '../../../../src/wire/ops.ts';
import { encodeReply, type Outcome } from '../../../../src/wire/reply.ts';
import { type Random, withSeed } from '../../../../tools/shared/random.ts';
import type { Limits } from '../../../shared/ledger.ts';
import { long } from '../../../shared/long.ts';
import type { ResponderFields } from '../../../shared/responders.ts';
import { withThresholds } from '../../../shared/thresholds.ts';
import { ANN, Call, FakeNode, ROOT } from '../fake-node.ts';

const LIST = { op: 'list', prefix: '/a/', values: true };
const RANGE = { op: 'range', key: '/a/', to: '/a0' };
const VALUE = 'v'.repeat(1_500);

const set = (key: string, value = VALUE) => ({ op: 'set', key, value, by: ROOT });

class Node extends FakeNode {
  readonly reads = new Reads(this.context, 0);

  constructor(limits: Limits = {}) {
    super(MAX_FEATURE_LEVEL, limits);
    this.apply(set('/a/1'), set('/a/2'), set('/a/3'));
  }

  get heldBytes(): number {
    return this.ledger.accounts.replies.bytes;
  }

  read(query: object, reader: ResponderFields = {}): Outcome {
    const call = new Call(reader);
    this.reads.read({ ...query, read: 'stale' } as Query, call);
    this.clock.run();
    return call.outcomes[0] as Outcome;
  }

  /** Reads twice, after which the reply is kept. */
  share(query: object, reader: ResponderFields = {}): Outcome {
    this.read(query, reader);
    return this.read(query, reader);
  }
}

const entriesOf = (outcome: Outcome): unknown => (outcome.ok ? outcome.entries : outcome.error.code);

/** The bytes that the line protocol sends. */
function lineOf(id: number | string | undefined, outcome: Outcome): string {
  const line = encodeReplyLine(id, outcome);
  return typeof line === 'string' ? `${line}\n` : line.head + line.tail.toString();
}

describe('equal reads', () => {
  withThresholds({ sharedReplyBytes: 4 * 1_024 });

  for (const query of [LIST, RANGE]) {
    it(`a ${query.op} is built twice, and then shared whatever its id and timeout`, () => {
      const node = new Node();
      const [first, second, third] = [1, 2, 3].map(id => entriesOf(node.read({ ...query, id, timeout: id })));
      expect([first === second, second === third]).to.deep.equal([false, true]);
    });

    it(`a shared ${query.op} outlives writes to other keys, and shows the current revision`, () => {
      const node = new Node();
      const entries = entriesOf(node.share(query));
      node.apply(set('/a'), set('/a0'));
      expect(node.read(query)).to.include({ rev: 5, entries });
      node.apply(set('/a/'));
      expect(entriesOf(node.read(query))).to.have.length(4);
    });

    it(`each reader of a shared ${query.op} needs the permission itself`, () => {
      const node = new Node();
      node.turnAccessControlOn();
      const entries = entriesOf(node.share(query, { login: ROOT }));
      const results = () => [undefined, ANN].map(login => entriesOf(node.read(query, { login })));
      expect(results()).to.deep.equal(['UNAUTHENTICATED', 'DENIED']);
      node.apply({ op: 'set-role', role: 'app', read: ['/a/'], by: ROOT });
      node.apply({ op: 'set-user', user: 'ann', roles: ['app'], by: ROOT });
      expect(results()[1]).to.equal(entries);
    });

    it(`the size of a recent ${query.op} is known until its keys change`, () => {
      const node = new Node();
      const knownBytes = () => node.reads.shared.replyBytesOf(query as Request, undefined);
      node.read(query);
      expect(knownBytes()).to.equal(estimateReplyBytes(node.store, query as Request));
      node.apply(set('/a/4'));
      expect(knownBytes()).to.equal(undefined);
    });
  }

  it('a linearizable read waits for its own read index, though its reply is at hand', () => {
    const node = new Node();
    node.share(LIST);
    const call = new Call();
    node.reads.read(LIST as Query, call);
    node.reads.requestReadIndex();
    node.reads.serveUpTo(10);
    expect(call.result).to.equal('pending');
    node.apply(set('/a/4'));
    node.reads.onReadIndex({ number: 1, index: 11 });
    node.reads.serveUpTo(11);
    expect(call.fields.entries).to.have.length(4);
  });

  it('a read at a past revision shares the reply only if the keys have not changed since', () => {
    const node = new Node();
    const entries = entriesOf(node.share(RANGE));
    node.apply(set('/b'));
    const at = (rev: number) => entriesOf(node.read({ ...RANGE, rev }));
    expect(at(3)).to.equal(entries);
    expect(at(2)).to.have.length(2);
    expect([at(5), at(4) === entries]).to.deep.equal(['FUTURE_REV', true]);
  });

  it('a reply is built again if checking the history would take longer', () => {
    const node = new Node();
    const entries = entriesOf(node.share(LIST));
    for (let n = 0; n < 25; n += 1) node.apply(set('/b'));
    expect(entriesOf(node.read(LIST))).to.not.equal(entries);
  });

  it('small replies, and those that exceed a line, are not kept', () => {
    const node = new Node();
    node.share({ ...LIST, limit: 2 });
    for (const key of ['/a/1', '/a/2', '/a/3']) node.apply(set(key, 'v'.repeat(400_000)));
    node.share(RANGE, { maxReplyBytes: 2_000_000 });
    expect(node.heldBytes).to.equal(0);
  });
});

describe('the memory of shared reads', () => {
  withThresholds({ sharedReplyBytes: 4 * 1_024 });

  it('a single read holds no entries, and a shared one holds them and one copy of its line', () => {
    const node = new Node();
    node.read(LIST);
    expect(node.heldBytes).to.be.within(1, 1_000);
    for (const id of [1, 2, 3]) lineOf(id, node.read(LIST));
    expect(node.heldBytes).to.be.within(6 * VALUE.length, 8 * VALUE.length);
  });

  it('a reply is dropped a second after its last read', () => {
    const node = new Node();
    const isHeldAt = (time: number): boolean => {
      node.clock.time = time;
      node.reads.sweep();
      return node.heldBytes > 0;
    };
    lineOf(1, node.share(LIST));
    expect([isHeldAt(0), isHeldAt(999)]).to.deep.equal([true, true]);
    node.read(LIST);
    expect([isHeldAt(1_000), isHeldAt(1_999), isHeldAt(2_000)]).to.deep.equal([true, true, false]);
  });

  const causes: Record<string, (node: Node) => void> = {
    'a snapshot replaces the store': node => node.reads.setPaused(true),
    'the node shuts down': node => node.reads.shutDown(),
    'clients need the account': node => node.ledger.accounts.replies.dropCache?.(),
  };
  for (const [cause, act] of Object.entries(causes)) {
    it(`everything is released when ${cause}, and a reply in flight is still encoded`, () => {
      const node = new Node();
      const outcome = node.share(LIST);
      const line = lineOf(1, outcome);
      act(node);
      expect([lineOf(1, outcome), node.heldBytes]).to.deep.equal([line, 0]);
    });
  }
});

/** `п` is D0 BF, so a range that ends at `р` (D1 80) also covers the binary key D0 C0. */
const PREFIXES = ['/a/', '/a/b/', '/a', '/b/', '/п', '/\udcd0', '/\udcd0\udcc0', '/😀/', '/～/'];

function randomQuery(random: Random): object {
  const prefix = random.pick(['', ...PREFIXES]);
  const some = (fields: object) =>
    Object.fromEntries(Object.entries(fields).filter(() => random.chance(0.15)));
  if (random.chance(0.5))
    return {
      op: 'list',
      prefix,
      values: true,
      ...some({ depth: 1, limit: 4, after: `${prefix}1`, since: 9 }),
    };
  const [key, to] = random.pick([
    ['/a/', '/a0'],
    ['/п', '/р'],
    ['/b/', ''],
    ['/a', '/b/2'],
    ['/～/', '/😀0'],
  ]);
  return { op: 'range', key, to, ...some({ by: 'mod', desc: true, limit: 4, minMod: 9 }) };
}

function randomWrite(random: Random, store: Store): object {
  const key = () => random.pick(PREFIXES) + random.below(5);
  const value = random.pick(['v', '"', 'я', '😀']).repeat(random.between(1_000, 2_000));
  const lease = random.between(1, store.leases.lastId + 1);
  return random.pick([
    set(key(), value),
    set(key(), value),
    set('!', value),
    { ...set(key(), value), lease },
    { op: 'grant', ttl: 60 },
    { op: 'revoke', lease },
    { op: 'remove', key: key() },
    { op: 'txn', then: [set('!'), { op: 'set', key: key(), value, if: [{ absent: true }] }] },
    { op: 'compact', rev: store.rev - random.below(3) },
    { op: 'set-role', role: 'app', read: [random.pick(['', '/a/', '/п'])] },
    { op: 'set-policy', prefix: random.pick(['/a/', '/b/']), keepVersions: 2 },
  ]);
}

function compareWithUnsharedReads(random: Random, steps: number): void {
  const node = new Node({ replies: random.pick([200_000, 100_000_000]) });
  const { store, reads } = node;
  store.history.setBounds({ revisions: random.pick([0, 2, 100]), characters: Number.POSITIVE_INFINITY });
  for (const prefix of PREFIXES) for (const n of '0123') node.apply(set(prefix + n));
  node.turnAccessControlOn();
  node.apply({ op: 'set-role', role: 'app', read: ['/п'], by: ROOT });
  node.apply({ op: 'set-user', user: 'ann', roles: ['app'], by: ROOT });
  const write = (target: Store) => apply(target, { ...randomWrite(random, target), by: ROOT } as Command);
  const queries = [LIST, ...Array.from({ length: 3 }, () => randomQuery(random))];
  let sharedCount = 0;
  for (let step = 0; step < steps; step += 1) {
    if (random.chance(0.1)) write(store);
    if (random.chance(0.01)) {
      const snapshot = new Store(store);
      write(snapshot);
      reads.setPaused(true);
      store.replaceWith(snapshot);
      reads.setPaused(false);
    }
    const selection = random.pick(queries);
    const isPast = 'key' in selection && random.chance(0.3);
    const query = { ...selection, ...(isPast && { rev: store.rev + 1 - random.below(6) }) } as Query;
    const login = random.pick([ROOT, ROOT, ROOT, ANN, undefined]);
    const maxReplyBytes = random.chance(0.8) ? undefined : random.pick([6_000, 2_000_000]);
    const id = random.pick([undefined, step, `"я${step}`]);
    const outcome = node.read(query, { login, maxReplyBytes });
    const expected = `${encodeReply(id, readStore(store, query, login, maxReplyBytes))}\n`;
    expect(lineOf(id, outcome) === expected, `step ${step}: ${JSON.stringify(query)}`).to.equal(true);
    expect(node.heldBytes).to.be.at.most(node.ledger.accounts.replies.maxBytes);
    if (sharedReplyOf(outcome) !== undefined) sharedCount += 1;
  }
  expect(sharedCount).to.be.above(0);
  reads.shutDown();
  expect(node.heldBytes).to.equal(0);
}

describe('random reads between random writes', () => {
  long.it('get the same lines as without sharing', () =>
    withSeed(random => compareWithUnsharedReads(random, 300)),
  );

  long.it('get the same lines as without sharing, for many stores and queries', () =>
    withSeed(random => {
      for (let run = 0; run < 30; run += 1) compareWithUnsharedReads(random, 300);
    }),
  );
});
