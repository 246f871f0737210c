/* Encrypts and decrypts single texts with the `age-encryption` package, which is loaded on first use. */
import { decodeBinaryValue, encodeBinaryValue } from '../../src/wire/binary-value.ts';
import { loadAge } from './packages.ts';

/** Returns an armoured age file. A binary value is encrypted as its bytes, so that `age -d` prints those. */
export async function encryptText(text: string, recipients: readonly string[]): Promise<string> {
  const { Encrypter, armor } = await loadAge();
  const encrypter = new Encrypter();
  for (const recipient of recipients) encrypter.addRecipient(recipient);
  const plain = Buffer.from(decodeBinaryValue(text));
  return armor.encode(await throughStreams(plain, input => encrypter.encrypt(input)));
}

/** The errors of the package are not passed on, since they may quote a secret key. */
export async function decryptText(
  file: string,
  secretKeys: readonly string[],
): Promise<{ readonly text: string } | { readonly problem: string }> {
  const { Decrypter, armor } = await loadAge();
  const decrypter = new Decrypter();
  try {
    for (const secretKey of secretKeys) decrypter.addIdentity(secretKey);
  } catch {
    return { problem: 'the identity has a secret key that is mistyped or damaged' };
  }
  // Identities are tried in order, so this last one is reached only if none of the others is a recipient.
  let isForOthers = false;
  decrypter.addIdentity({
    unwrapFileKey() {
      isForOthers = true;
      return null;
    },
  });
  try {
    const plain = await throughStreams(armor.decode(file), input => decrypter.decrypt(input));
    return { text: encodeBinaryValue(plain) };
  } catch {
    return {
      problem: isForOthers
        ? 'it is not encrypted for this identity; use that of one of its recipients'
        : 'its value is damaged; set it again, or restore an earlier version',
    };
  }
}

/** Given bytes instead of a stream, the package collects its result with `Response`, which loads all of `fetch`. */
async function throughStreams(
  bytes: Uint8Array,
  transform: (input: ReadableStream<Uint8Array>) => Promise<ReadableStream<Uint8Array>>,
): Promise<Buffer> {
  const input = new ReadableStream<Uint8Array>({
    start(controller) {
      controller.enqueue(bytes);
      controller.close();
    },
  });
  return Buffer.concat(await Array.fromAsync(await transform(input)));
}

/** False if the key is mistyped or incomplete. */
export async function isSecretKey(text: string): Promise<boolean> {
  const { Decrypter } = await loadAge();
  try {
    new Decrypter().addIdentity(text);
    return true;
  } catch {
    return false;
  }
}

export async function generateKeyPair(): Promise<{ readonly secretKey: string; readonly recipient: string }> {
  const { generateX25519Identity, identityToRecipient } = await loadAge();
  const secretKey = await generateX25519Identity();
  return { secretKey, recipient: await identityToRecipient(secretKey) };
}
