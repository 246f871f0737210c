import { execFileSync } from 'node:child_process';
import { expect } from 'chai';
import { slow } from '../../shared/long.ts';

const SCRIPT = `const { decryptText, encryptText, generateKeyPair } = await import(process.argv[1]);
const hasFetch = () => process.moduleLoadList.some(name => name.includes('undici'));
const { recipient, secretKey } = await generateKeyPair();
const { text } = await decryptText(await encryptText('hunter2', [recipient]), [secretKey]);
const afterSecret = hasFetch();
new Response();
console.log(JSON.stringify({ text, afterSecret, afterResponse: hasFetch() }));`;

slow.describe('encrypting and decrypting a text', () => {
  it('does not load the implementation of fetch', () => {
    const module = new URL('../../../client/age/age.ts', import.meta.url).href;
    // With a proxy, Node.js would load it at its start.
    const output = execFileSync(process.execPath, ['--input-type=module', '-e', SCRIPT, module], {
      encoding: 'utf8',
      env: { ...process.env, NODE_USE_ENV_PROXY: undefined },
    });
    expect(JSON.parse(output)).to.deep.equal({ text: 'hunter2', afterSecret: false, afterResponse: true });
  });
});
