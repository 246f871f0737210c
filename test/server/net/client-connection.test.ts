import { expect } from 'chai';
import type { ClientConnection } from '../../../server/net/client-connection.ts';
import type { Identity } from '../../../server/ports/requests.ts';
import { TestHost } from './test-host.ts';

describe('the login of a connection', () => {
  let host: TestHost;
  let connection: ClientConnection;
  let checks: string[];
  let result: Identity;

  beforeEach(() => {
    [host, checks, result] = [new TestHost(), [], { login: 1 }];
    host.service.isAccessControlOn = true;
    host.service.tokens = { ...host.service.tokens, extend: () => true };
    host.service.authenticate = async (authorization, _address, isRepeat) => {
      checks.push(isRepeat ? `${authorization} again` : authorization);
      return result;
    };
    connection = host.connect();
  });

  it('the latest token is verified once, for as long as it can be extended', async () => {
    for (const header of ['Bearer a', 'bearer  a', 'Bearer b', 'Bearer b'])
      expect(await connection.authenticate(header)).to.deep.equal(result);
    host.service.tokens.extend = () => false;
    await connection.authenticate('Bearer b');
    expect(checks).to.deep.equal(['Bearer a', 'Bearer b', 'Bearer b again']);
  });

  it('a password is verified for every call, and is not throttled if it was the last to be accepted', async () => {
    for (const header of ['Basic a', 'Basic a', 'Basic b', 'Basic a']) await connection.authenticate(header);
    expect(checks).to.deep.equal(['Basic a', 'Basic a again', 'Basic b', 'Basic a']);
  });

  it('a token that was ignored is checked again by the next call', async () => {
    result = {};
    for (const _ of [1, 2]) await connection.authenticate('Bearer a');
    expect([checks, connection.isAnonymous]).to.deep.equal([['Bearer a', 'Bearer a'], true]);
  });

  it('only a recognised token lifts the anonymous limit before it is verified', () => {
    host.service.recognizes = token => token === 'known';
    const isAnonymousWith = (token: string): boolean => {
      void connection.authenticate(`Bearer ${token}`);
      return connection.flow.isAnonymous;
    };
    expect([isAnonymousWith('unknown'), isAnonymousWith('known')]).to.deep.equal([true, false]);
  });

  it('a client certificate authenticates a connection once the node knows the certificate’s user', () => {
    const users = new Set<string | undefined>();
    host.service.recognizes = identity => users.has((identity as Identity).user);
    connection.identity = { user: 'app' };
    connection.onAccessChange();
    expect(connection.flow.isAnonymous).to.equal(true);
    users.add('app');
    connection.onAccessChange();
    expect(connection.flow.isAnonymous).to.equal(false);
  });
});
