import { expect } from 'chai';
import type { Reply } from '../../../client/connection/link.ts';
import { EncryptedPrefixes } from '../../../client/encryption/encrypted-prefixes.ts';
import { eventually } from '../../shared/cluster.ts';
import { slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const CURRENT = { ok: true, rev: 5, stage: 8, leader: { id: 'n1' }, applied: 9, commit: 9 } as const;
const refusal = (code: string, retry = false): Reply => ({ ok: false, error: { code, retry } });

function coversAnyKeyAfter(...statuses: readonly Reply[]): boolean {
  const prefixes = new EncryptedPrefixes();
  for (const status of statuses) prefixes.observeStatus(status);
  return prefixes.covers('/any');
}

describe('the encrypted prefixes that a client knows', () => {
  for (const [situation, statuses] of Object.entries({
    'before a node has answered': [],
    'after a failed login, even on a later connection': [CURRENT, refusal('UNAUTHENTICATED')],
    'after a login that is malformed': [refusal('BAD_REQUEST')],
    'while the node is busy': [refusal('BUSY', true)],
    'after an internal error of the node': [refusal('INTERNAL')],
    'while the node has no leader': [{ ...CURRENT, leader: null }],
    'while the node replays its log': [{ ...CURRENT, applied: 2 }],
  }))
    it(`every key counts as encrypted ${situation}`, () => {
      expect(coversAnyKeyAfter(...statuses)).to.equal(true);
    });

  it('a node that is up to date settles them, and a later election changes nothing', () => {
    expect(coversAnyKeyAfter(refusal('UNAUTHENTICATED'), CURRENT, { ...CURRENT, leader: null })).to.equal(
      false,
    );
  });

  it('a request for one node relies on its list without a leader, but not on a failed login', () => {
    const prefixes = new EncryptedPrefixes();
    const coveredKeys = () => ['/any', '/app/a'].filter(key => prefixes.covers(key, true));
    prefixes.observeStatus({ ...CURRENT, leader: null, encrypted: ['/app/'] });
    expect(coveredKeys()).to.eql(['/app/a']);
    prefixes.observeStatus(refusal('UNAUTHENTICATED'));
    expect(coveredKeys()).to.eql(['/any', '/app/a']);
  });

  it('a server without status has none', () => {
    expect(coversAnyKeyAfter(refusal('UNKNOWN_OP'))).to.equal(false);
  });

  it('for a client without a login, a server that takes status for a bad request has none', () => {
    const prefixes = new EncryptedPrefixes(false);
    prefixes.observeStatus(refusal('BAD_REQUEST'));
    expect(prefixes.covers('/any')).to.equal(false);
  });

  it('a busy node is up to date once it has reached the revision of a read of policies', () => {
    const prefixes = new EncryptedPrefixes();
    prefixes.confirmRevision(5);
    prefixes.observeStatus({ ...CURRENT, applied: 8 });
    expect(prefixes.knowledge).to.equal('known');
  });
});

describe(
  'a new client of a node without a leader',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 2 });
    let survivor: string;

    beforeEach(async () => {
      const [leader = '', follower = ''] = await cluster.idsFromLeader();
      survivor = leader;
      await cluster.client().setPolicy('/app/', { schema: { properties: { port: { type: 'integer' } } } });
      await cluster.stop(follower);
      await eventually('the leader steps down', async () => (await cluster.status(leader)).leader === null);
    });

    slow.it('validates a value with a stale read', async () => {
      const request = { key: '/app/port', value: 'x', read: 'stale' } as const;
      const { violations } = await cluster.client([survivor]).request('validate', request);
      expect(violations).to.have.nested.property('[0].rule', 'type');
    });

    slow.it('gets NOT_LEADER for a write that must not be forwarded', async () => {
      const write = { key: '/app/port', value: '1', forward: false };
      const reply = cluster.client([survivor], { session: false }).request('set', write);
      expect(await reply.catch(error => error)).to.include({ code: 'NOT_LEADER' });
    });
  }),
);
