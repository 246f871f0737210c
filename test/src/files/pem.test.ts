import { createPrivateKey } from 'node:crypto';
import { expect } from 'chai';
import { describeInvalidPeriod, trustChain } from '../../../src/files/certificate-validity.ts';
import { parseCertificates, parseKeyPair, parsePrivateKey } from '../../../src/files/pem.ts';
import { issueCertificate } from '../../shared/issue-certificate.ts';
import { slow } from '../../shared/long.ts';

type IssuedCertificate = Awaited<ReturnType<typeof issueCertificate>>;

const file = (content: string | Uint8Array, name = 'ca.crt') => ({
  name,
  content: Buffer.from(content as string),
});
const utf16 = (text: string) => Buffer.from(`\ufeff${text}`, 'utf16le');

describe('reading PEM files', () => {
  let root: IssuedCertificate;
  let next: IssuedCertificate;
  before(async () => {
    root = await issueCertificate('root', { isAuthority: true });
    next = await issueCertificate('next', { isAuthority: true });
  });

  const encodings: [title: string, save: (text: string) => string | Uint8Array][] = [
    ['with a byte-order mark', text => `\ufeff${text}`],
    ['in UTF-16, as PowerShell writes it', utf16],
    ['with CR LF', text => text.replaceAll('\n', '\r\n')],
    ['without its last newline', text => text.trimEnd()],
    ['without a newline between two certificates', text => text.replaceAll('-\n-', '--')],
    ['with text in Latin-1 before it', text => Buffer.from(`Autorität\n${text}`, 'latin1')],
    ['with spaces before each line, as in YAML', text => text.replace(/^/gm, '  ')],
    ['with \\n for each newline, as in JSON', text => text.replaceAll('\n', '\\n')],
    ['without any newline', text => text.replaceAll('\n', '')],
  ];
  for (const [title, save] of encodings)
    it(`a PEM file ${title} is read completely`, () => {
      const found = parseCertificates(file(save(root.cert + next.cert)));
      expect(found.map(({ subject }) => subject)).to.deep.equal(['CN=root', 'CN=next']);
      expect(parsePrivateKey(file(save(root.key))).equals(createPrivateKey(root.key))).to.equal(true);
    });

  const rejected: [title: string, content: () => string | Uint8Array, why: string][] = [
    ['that is empty', () => '', 'it is empty'],
    ['with other text', () => 'ca.crt', 'it has no line such as -----BEGIN CERTIFICATE-----'],
    ['with a key in the place of a certificate', () => root.key, 'it has a private key, and no certificate'],
    [
      'with a request for a certificate',
      () => root.cert.replaceAll('CERTIFICATE', 'CERTIFICATE REQUEST'),
      'it has a certificate request, and no certificate',
    ],
    [
      'that is cut off',
      () => `# next\n\n${next.cert.slice(0, 200)}`,
      'its certificate at line 3 is truncated',
    ],
    [
      'that is cut off in the middle',
      () => root.cert.slice(0, 200) + next.cert,
      'its certificate at line 1 is truncated',
    ],
    [
      'with a corrupt certificate',
      () => `# next\n\n${next.cert.replace('MIIB', 'MIIC')}`,
      'its certificate at line 3 is corrupt',
    ],
    ['in DER format', () => root.parsed.raw, 'it is in DER format; convert it to PEM with openssl x509'],
    [
      'that is a PKCS#12 file',
      () => Buffer.from('308206fc0201033082', 'hex'),
      'it is a PKCS#12 file; convert it',
    ],
    [
      'that is a PKCS#7 file',
      () => Buffer.from('308206fc06092a8648', 'hex'),
      'it is a PKCS#7 file; convert it',
    ],
  ];
  for (const [title, content, reason] of rejected)
    it(`a PEM file ${title} is rejected with the reason`, () => {
      expect(() => parseCertificates(file(content()))).to.throw(`ca.crt cannot be used: ${reason}`);
    });

  it('an encrypted private key is rejected', () => {
    const key = createPrivateKey(root.key);
    for (const type of ['pkcs8', 'sec1'] as const) {
      const text = key.export({ type, format: 'pem', cipher: 'aes-256-cbc', passphrase: 'secret' });
      expect(() => parsePrivateKey(file(text, 'n1.key'))).to.throw(
        'n1.key cannot be used: its key is encrypted with a password; decrypt it with openssl pkey -in n1.key',
      );
    }
  });

  it('a private key in DER or OpenSSH format is rejected', () => {
    for (const type of ['pkcs8', 'sec1'] as const) {
      const der = createPrivateKey(root.key).export({ type, format: 'der' });
      expect(() => parsePrivateKey(file(der, 'n1.key'))).to.throw(
        'n1.key cannot be used: it is a key in DER format',
      );
    }
    const ssh = root.key.replaceAll('PRIVATE', 'OPENSSH PRIVATE');
    expect(() => parsePrivateKey(file(ssh, 'n1.key'))).to.throw(
      'n1.key cannot be used: its key at line 1 is corrupt',
    );
    expect(() => parsePrivateKey(file(root.cert, 'n1.key'))).to.throw(
      'it has a certificate, and no private key',
    );
  });
});

describe('a certificate and its key', () => {
  slow.it(
    'the certificate that matches the key is moved to the front, wherever it is in the file',
    async () => {
      const root = await issueCertificate('root', { isAuthority: true });
      const intermediate = await issueCertificate('middle', { isAuthority: true, issuer: root });
      const leaf = await issueCertificate('leaf', { issuer: intermediate });
      const { certificate, cert } = parseKeyPair(file(intermediate.cert + leaf.cert), file(leaf.key));
      expect(certificate.subject).to.equal('CN=leaf');
      expect(parseCertificates(file(cert)).map(({ subject }) => subject)).to.deep.equal([
        'CN=leaf',
        'CN=middle',
      ]);
      expect(() => parseKeyPair(file(leaf.cert, 'n1.crt'), file(root.key, 'n1.key'))).to.throw(
        'n1.key cannot be used: its key does not match the certificate in n1.crt',
      );
    },
  );
});

describe('the chain of a certificate', () => {
  slow.it('a certificate chain must end at a root certificate', async () => {
    const root = await issueCertificate('root', { isAuthority: true });
    const intermediate = await issueCertificate('middle', { isAuthority: true, issuer: root });
    const leaf = await issueCertificate('leaf', { issuer: intermediate });
    const chain = (intermediates: IssuedCertificate[], authorities: IssuedCertificate[]) =>
      trustChain(
        [leaf.parsed],
        intermediates.map(({ parsed }) => parsed),
        authorities.map(({ parsed }) => parsed),
      )?.map(({ subject }) => subject);
    const fullChain = ['CN=leaf', 'CN=middle', 'CN=root'];
    expect(chain([intermediate], [root])).to.deep.equal(fullChain);
    expect(chain([], [root, intermediate])).to.deep.equal(fullChain);
    expect(chain([], [root]), 'without the intermediate certificate').to.equal(undefined);
    expect(chain([], [intermediate]), 'without the root').to.equal(undefined);
    expect(
      chain([intermediate], [await issueCertificate('root', { isAuthority: true })]),
      'of the same name',
    ).to.equal(undefined);
  });

  slow.it(
    'a certificate chain uses the CA certificate that expires last if two have the same key',
    async () => {
      const old = await issueCertificate('root', { isAuthority: true, from: -9, to: -1 });
      const renewed = await issueCertificate('root', { isAuthority: true, keys: old.keys });
      const leaf = await issueCertificate('leaf', { issuer: old });
      const chain = trustChain([leaf.parsed], [], [old.parsed, renewed.parsed]);
      expect(chain?.at(-1)).to.equal(renewed.parsed);
      expect(describeInvalidPeriod(old.parsed)).to.match(/^expired on \d{4}-\d\d-\d\d$/);
      expect(describeInvalidPeriod(renewed.parsed)).to.equal(undefined);
      expect(describeInvalidPeriod((await issueCertificate('early', { from: 2 })).parsed)).to.match(
        /^is not valid before /,
      );
    },
  );
});
