import { createPrivateKey, X509Certificate } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, unlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { makeCertificates } from '../../../../cli/commands/access/certificates.ts';
import { freeAddress } from '../../../../tools/shared/free-ports.ts';
import { eventually } from '../../../shared/cluster.ts';
import { long, slow } from '../../../shared/long.ts';
import { Program } from '../../../shared/program.ts';
import { skip, skipWithoutProc } from '../../../shared/skip.ts';

describe('raftline certs', () => {
  let directory: string;
  const nodes = [
    { id: 'n1', address: '10.0.0.1:7001' },
    { id: 'n2', address: 'db.example:7001' },
  ];

  before(async () => {
    directory = join(mkdtempSync(join(tmpdir(), 'raftline-test-')), 'new');
    expect(await makeCertificates(directory, { nodes, days: 30 })).to.deep.equal(['n1', 'n2', 'admin']);
  });
  after(() => rmSync(join(directory, '..'), { recursive: true, force: true }));

  const read = (name: string) => new X509Certificate(readFileSync(join(directory, `${name}.crt`)));

  it('the generated files are readable only by their owner', function () {
    if (process.platform === 'win32') skip(this, 'does not run on Windows'); // Windows has no Unix file modes
    const files = readdirSync(directory);
    expect(files).to.have.length(8);
    for (const file of files) expect(statSync(join(directory, file)).mode & 0o777, file).to.equal(0o600);
  });

  it('one CA signs all certificates', () => {
    const authority = read('ca');
    for (const name of ['n1', 'n2', 'admin'])
      expect(read(name).verify(authority.publicKey), name).to.equal(true);
  });

  it('a node certificate contains the node id and addresses, and a user certificate only the user name', () => {
    const n2 = read('n2');
    for (const name of ['n2.node.raftline', 'db.example', 'localhost'])
      expect(n2.checkHost(name)).to.equal(name);
    expect(read('n1').checkIP('10.0.0.1')).to.equal('10.0.0.1');
    expect(read('admin').subjectAltName).to.equal(undefined);
    expect(read('admin').subject).to.equal('CN=admin');
  });

  long.it(
    'existing certificates are renewed by the same CA, and a conflicting name is rejected',
    async () => {
      const oldSerialNumbers = ['ca', 'n1', 'admin'].map(name => read(name).serialNumber);
      expect(await makeCertificates(directory, { days: 60 })).to.have.members(['n1', 'n2', 'admin']);
      const [ca, n1, admin] = ['ca', 'n1', 'admin'].map(name => read(name).serialNumber);
      expect([
        ca === oldSerialNumbers[0],
        n1 === oldSerialNumbers[1],
        admin === oldSerialNumbers[2],
      ]).to.deep.equal([true, false, false]);
      expect(read('n2').checkHost('db.example')).to.equal('db.example');
      const rejectionOf = (options: object) =>
        makeCertificates(directory, { days: 1, ...options }).then(
          () => 'none',
          error => error.message,
        );
      expect(await rejectionOf({ users: ['n1'] })).to.include('n1 is the name of a node');
      expect(await rejectionOf({ nodes: [{ id: 'admin', address: 'x:1' }] })).to.include(
        'is the name of a user',
      );
      writeFileSync(join(directory, 'app.crt'), 'damaged');
      expect(await rejectionOf({})).to.match(/app\.crt is not a certificate: remove it, and create it again/);
      unlinkSync(join(directory, 'app.crt'));
      unlinkSync(join(directory, 'ca.key'));
      expect(await rejectionOf({ users: ['app'] })).to.match(/ca\.key is missing/);
    },
  );

  describe('replacing the CA', () => {
    let dir: string;
    const files = (name: string) => readFileSync(join(dir, name));
    const generate = (options = {}) => makeCertificates(dir, { days: 30, ...options });

    beforeEach(async () => {
      dir = mkdtempSync(join(tmpdir(), 'raftline-test-'));
      await generate({ nodes });
    });
    afterEach(() => rmSync(dir, { recursive: true }));

    long.it(
      'new certificates are signed by the CA whose key is present, wherever it is in ca.crt',
      async () => {
        const ownCa = files('ca.crt');
        const previousCa = readFileSync(join(directory, 'ca.crt'));
        for (const bundle of [`${previousCa}${ownCa}`, `${ownCa}${previousCa}`]) {
          writeFileSync(join(dir, 'ca.crt'), bundle);
          await generate();
          const certificate = new X509Certificate(files('n1.crt'));
          expect(certificate.verify(new X509Certificate(ownCa).publicKey)).to.equal(true);
        }
      },
    );

    long.it('a copy of the previous CA is left unchanged', async () => {
      writeFileSync(join(dir, 'old-ca.crt'), readFileSync(join(directory, 'ca.crt')));
      expect(await generate()).to.have.members(['n1', 'n2', 'admin']);
      expect(files('old-ca.crt')).to.deep.equal(readFileSync(join(directory, 'ca.crt')));
      expect(await generate({ users: ['old-ca'] }).catch(error => error.message)).to.include(
        'old-ca is the name of the authority',
      );
    });

    slow.it('a CA key that is password-protected or belongs to another CA is rejected', async () => {
      const key = createPrivateKey(files('ca.key'));
      writeFileSync(join(dir, 'ca.key'), files('n1.key'));
      expect(await generate().catch(error => error.message)).to.match(
        /ca\.key does not belong to ca\.crt: restore/,
      );
      writeFileSync(
        join(dir, 'ca.key'),
        key.export({ type: 'pkcs8', format: 'pem', cipher: 'aes-256-cbc', passphrase: 'x' }),
      );
      expect(await generate().catch(error => error.message)).to.match(
        /ca\.key .*its key is encrypted with a password/,
      );
    });

    slow.it('an existing private key is never overwritten, even if its certificate is missing', async () => {
      const key = files('ca.key');
      unlinkSync(join(dir, 'ca.crt'));
      expect(await generate({ nodes }).catch(error => error.message)).to.include('has ca.key, but no ca.crt');
      expect(files('ca.key')).to.deep.equal(key);
    });
  });

  it('a directory that cannot be created is reported', async function () {
    skipWithoutProc(this);
    const error = await makeCertificates('/proc/raftline/certs', { days: 1 }).then(() => undefined, String);
    expect(error).to.include('ENOENT');
  });

  long.it('certs --user creates a user certificate, and does not prompt for a password', async () => {
    const dir = join(directory, '..', 'user');
    const variables = { RAFTLINE_USER: 'me', RAFTLINE_PASSWORD: '', RAFTLINE_PASSWORD_FILE: '' };
    for (const args of [
      ['--nodes', 'n1=127.0.0.1:7001'],
      ['--user', 'app'],
    ]) {
      const certs = new Program(['certs', dir, ...args], 'ignore', variables);
      expect((await certs.exit).status, certs.errors).to.equal(0);
    }
    expect(readdirSync(dir)).to.include('app.crt');
  });

  long.it('the commands that certs prints begin with npx if certs was run through npx', async () => {
    const dir = join(directory, '..', 'clone');
    const certs = new Program(['certs', dir, '--nodes', 'n1=127.0.0.1:7001'], 'ignore', {
      npm_command: 'exec',
    });
    expect((await certs.exit).status).to.equal(0);
    expect(certs.output)
      .to.include('\n  npx raftline serve --id n1 ')
      .and.include('\n  npx raftline status ');
  });

  long.it('the commands that certs prints work when pasted into a shell', async () => {
    const dir = join(directory, '..', 'pasted');
    // If these tests run under npx, the printed commands would start with `npx`.
    const certs = new Program(['certs', dir, '--nodes', `n1=${await freeAddress()}`], 'ignore', {
      npm_command: '',
    });
    expect((await certs.exit).status).to.equal(0);
    const [start = '', statusCommand = ''] = certs.output
      .split('\n')
      .filter(line => line.startsWith('  raftline '));
    const argsOf = (line: string) => line.trim().split(' ').slice(1);
    const node = new Program([...argsOf(start).map(word => word.replace('./n1', join(dir, 'data')))]);
    try {
      await eventually('the node is listening', () => node.output.includes('listens on'));
      await eventually('the node is the leader', async () => {
        const statusProgram = new Program(argsOf(statusCommand));
        return (await statusProgram.exit).status === 0;
      });
    } finally {
      await node.end();
    }
  });
});
