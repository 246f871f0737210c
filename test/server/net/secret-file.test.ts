import { createHash } from 'node:crypto';
import { expect } from 'chai';
import { parseSecretFile } from '../../../server/net/secret-file.ts';
import { long } from '../../shared/long.ts';

const SECRET = '8c1f0e6b7a5d4c3b2a190807';
const GENERATED = '#k9$Lq2!vX7@pZ4&mN1w';

const parse = (content: string | Buffer) =>
  parseSecretFile({ name: 'secret', content: Buffer.from(content) });
const seededBytes = (seed: number, outputLength: number) =>
  createHash('shake256', { outputLength }).update(String(seed)).digest();

/** The secrets that 0.2.0 derives from a file; undefined if it rejects the file. */
function secretsOfRelease020(content: Buffer): string[] | undefined {
  const lines = content.toString().split('\n');
  const secrets = lines.map(line => line.trim()).filter(line => line !== '');
  return secrets.every(({ length }) => length >= 16) ? secrets : undefined;
}

describe('the secret file', () => {
  long.it('a file of random bytes is always accepted, and yields the same secrets as in 0.2.0', () => {
    let rejectedBefore = 0;
    for (const length of [24, 32, 64, 756])
      for (let seed = 0; seed < 400; seed += 1) {
        const content = seededBytes(seed, length);
        const expected = secretsOfRelease020(content);
        if (expected === undefined) rejectedBefore += 1;
        expect(parse(content), content.toString('hex')).to.deep.equal(
          expected ?? [content.toString('base64')],
        );
      }
    expect(rejectedBefore).to.be.above(0);
  });

  it('a generated secret may start with # if the file has no other secret', () => {
    expect(parse(`${GENERATED}\n`)).to.deep.equal([GENERATED]);
    expect(parse(`# rotated in March by ops\r\n${GENERATED}\r\n`)).to.deep.equal([GENERATED]);
  });

  it('a secret that is commented out is revoked', () => {
    expect(parse(`#0123456789abcdef01234567\n${SECRET}\n`)).to.deep.equal([SECRET]);
  });

  it('a comment in Latin-1 is not a secret', () => {
    expect(parse(Buffer.from(`# Schlüssel für den Cluster\n${SECRET}\n`, 'latin1'))).to.deep.equal([SECRET]);
  });
});
