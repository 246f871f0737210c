import { expect } from 'chai';
import {
  encryptedParts,
  isCiphertext,
  plainParts,
  recipientsOf,
  replaceParts,
} from '../../../config/document/encrypted.ts';
import { isSensitive } from '../../../config/document/sensitive.ts';
import { CIPHERTEXT } from '../../../sim/generator/secrets.ts';

describe('the encrypted parts of a value', () => {
  const policies = [{ prefix: '/p/', encrypt: ['*/password', 'tls', 'api/token'] }];
  const plain = (key: string, value: string) =>
    plainParts(policies, key, value).map(part => `${part.key}=${part.text}`);

  it('only a whole armoured age file is a ciphertext', () => {
    for (const text of [CIPHERTEXT, CIPHERTEXT.trim(), CIPHERTEXT.replaceAll('\n', '\r\n')])
      expect(isCiphertext(text)).to.equal(true);
    const [begin, , ...rest] = CIPHERTEXT.split('\n');
    for (const text of [
      '',
      `x${CIPHERTEXT}`,
      `${CIPHERTEXT}x`,
      CIPHERTEXT.slice(0, -9),
      [begin, 'hunter2', ...rest].join('\n'),
    ])
      expect(isCiphertext(text), text).to.equal(false);
  });

  it('a key that matches, or that a glob reaches below, is encrypted whole', () => {
    expect(plain('/p/db/password', '')).to.deep.equal(['/p/db/password=']);
    expect(plain('/p/tls/key', '{"a":1}')).to.deep.equal(['/p/tls/key={"a":1}']);
    expect(plain('/p/api', 'token: x')).to.deep.equal(['/p/api=token: x']);
    expect(plain('/p/db/password', CIPHERTEXT)).to.deep.equal([]);
    expect(plain('/p/db/host', 'x')).to.deep.equal([]);
    expect(plain('/q/db/password', 'x')).to.deep.equal([]);
  });

  it('placeholders and outlines stay plain', () => {
    for (const value of ['null', '{}']) expect(plain('/p/tls', value)).to.deep.equal([]);
    expect(plain('/p/tls/.raftline-outline', '{"key":"string"}')).to.deep.equal([]);
    expect(plain('/p/tls/.raftline-outline', 'x')).to.have.length(1);
  });

  it('members are found however they are spelled, also if their name is repeated', () => {
    const value = `{ "a": {"pass\\u0077ord" : "x\\"}", "password": ${JSON.stringify(CIPHERTEXT)}}, "e": {},
      "l": ["]", {"password": 1}], "/b/password": 1.0, "tls": {"n": null, "keys": [[1]]}}`;
    expect(plain('/p', value)).to.deep.equal([
      '/p/a/password=x"}',
      '/p/l/1/password=1',
      '/p/b/password=1.0',
      '/p/tls/keys=[[1]]',
    ]);
    expect(plain('', '{"p":{"tls":true}}')).to.deep.equal(['/p/tls=true']);
  });

  it('members are found inside lists, which are then masked', () => {
    const users = ' [[], {}, [{"password":"a"}, 1], {"name":"b", "password":["c"]}] ';
    expect(plain('/p/users', users)).to.deep.equal(['/p/users/2/0/password=a', '/p/users/3/password=["c"]']);
    expect(isSensitive(policies, '/p/users', users)).to.equal(true);
    expect(plain('/p/api', '[1]')).to.deep.equal(['/p/api=[1]']);
  });

  it('replacing the members keeps the rest of the text', () => {
    const value = '{ "port": 1.0,\n "password": 7 }';
    const parts = encryptedParts(policies, '/p/db', value).map(part => ({ ...part, text: 'a\nb' }));
    expect(replaceParts(value, parts)).to.equal('{ "port": 1.0,\n "password": "a\\nb" }');
  });

  it('the longest prefix decides the recipients, also in a namespace', () => {
    const outer = { prefix: '/', base: 'a/b/', recipients: ['outer'] };
    const inner = { prefix: '/', base: 'b/', recipients: ['inner'] };
    const all = [outer, inner, { prefix: '/c/', recipients: ['c'] }, { prefix: '/c/d/' }];
    expect(['/x', '/c/d/x'].map(key => recipientsOf(all, key))).to.deep.equal([['inner'], ['c']]);
  });

  it('an encrypted key is sensitive', () => {
    expect(isSensitive(policies, '/p/db', '{"password":"x"}')).to.equal(true);
    expect(isSensitive(policies, '/p/db', '{"host":"x"}')).to.equal(false);
  });
});
