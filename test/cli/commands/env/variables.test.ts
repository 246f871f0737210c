import { expect } from 'chai';
import { Environment } from '../../../../cli/commands/env/variables.ts';
import { layerOf } from '../../../../config/engine/read.ts';

type Texts = Readonly<Record<string, string>>;

/** The keys of a layer are written in this order, each in a revision of its own. */
function environmentOf(layers: readonly Texts[], keepsCase = false): Environment {
  const environment = new Environment(
    layers.map((texts, index) =>
      layerOf(
        `/${index}/`,
        Object.entries(texts).map(([path, value], mod) => ({ key: `/${index}/${path}`, value, mod })),
      ),
    ),
    keepsCase,
  );
  environment.check();
  return environment;
}

const variablesOf = (...layers: Texts[]) => environmentOf(layers).variables;

describe('the variables of layers', () => {
  describe('with a list of properties', () => {
    const BASE = { 'hosts[0]': 'a', 'hosts[1]': 'b' };

    it('lack the tail that a shorter list replaces', () => {
      expect(variablesOf(BASE, { 'hosts[0]': 'x' })).to.deep.equal({ HOSTS_0_: 'x' });
      expect(variablesOf(BASE, { 'hosts[1]': 'y' }, { 'hosts[0]': 'x' })).to.deep.equal({ HOSTS_0_: 'x' });
    });

    it('have only the later form of a list that is items in one layer, and one value or null in another', () => {
      expect(variablesOf(BASE, { hosts: 'x,y' })).to.deep.equal({ HOSTS: 'x,y' });
      expect(variablesOf({ hosts: 'x,y' }, BASE)).to.deep.equal({ HOSTS_0_: 'a', HOSTS_1_: 'b' });
      expect(variablesOf(BASE, { '.raftline-outline': '{"hosts":"null"}' })).to.deep.equal({});
    });

    it('keep the other items if a layer sets a later one, or an entry of a map', () => {
      expect(variablesOf(BASE, { 'hosts[1]': 'x' })).to.deep.equal({ HOSTS_0_: 'a', HOSTS_1_: 'x' });
      const codes = variablesOf({ 'codes[0]': 'a', 'codes[404]': 'b' }, { 'codes[0]': 'x' });
      expect(codes).to.deep.equal({ CODES_0_: 'x', CODES_404_: 'b' });
    });

    it('come with a warning if a layer has only a part of an item', () => {
      const { variables, findings } = environmentOf([
        { 'db[0]/host': 'a', 'db[0]/port': '1' },
        { 'db[0]/port': '2' },
      ]);
      expect({ variables, findings }).to.deep.equal({
        variables: { DB_0__PORT: '2' },
        findings: [{ code: 'replaced-item', keys: ['db[0].host'] }],
      });
    });
  });

  describe('with two spellings of a name', () => {
    it('all get the value of the later layer', () => {
      const later = { APP_POOLNAME: 'new', APP_POOL_NAME: 'new' };
      expect(variablesOf({ 'app/poolName': 'old' }, { 'app/pool-name': 'new' })).to.deep.equal(later);
      expect(variablesOf({ 'app/pool_name': 'old' }, { 'app.poolName': 'new' })).to.deep.equal(later);
    });

    it('lack the tail of a list that is spelled differently', () => {
      const variables = variablesOf({ 'dbHosts[0]': 'a', 'dbHosts[1]': 'b' }, { 'db-hosts[0]': 'x' });
      expect(variables).to.deep.equal({ DBHOSTS_0_: 'x', DB_HOSTS_0_: 'x' });
    });

    it('stay apart with other words, within one layer, or if they keep their case', () => {
      expect(variablesOf({ USERNAME: 'a' }, { USER_NAME: 'b' })).to.deep.equal({
        USERNAME: 'a',
        USER_NAME: 'b',
      });
      const both = { poolName: 'a', 'pool-name': 'b' };
      expect(variablesOf(both, { 'pool-name': 'c' })).to.deep.equal({ POOLNAME: 'a', POOL_NAME: 'c' });
      const { variables } = environmentOf([{ poolName: 'a' }, { 'pool-name': 'b' }], true);
      expect(variables).to.deep.equal({ poolName: 'a', pool_name: 'b' });
    });

    it('are one without a warning if their values are equal, and otherwise an error or a warning', () => {
      const { variables, findings } = environmentOf([{ 'db.url': 'a', 'db/url': 'a', db_url: 'a' }]);
      expect({ variables, findings }).to.deep.equal({ variables: { DB_URL: 'a' }, findings: [] });
      expect(() => variablesOf({ 'db/url': 'a', db_url: 'b' })).to.throw('would both be DB_URL');
      expect(environmentOf([{ 'db.url': 'a', 'db/url': 'b' }]).findings).to.have.length(1);
    });
  });
});
