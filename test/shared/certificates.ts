import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type ConnectionOptions, connect } from 'node:tls';
import { makeCertificates } from '../../cli/commands/access/certificates.ts';
import { Security, type SecurityOptions } from '../../server/net/security.ts';
import { parseAddress } from '../../src/wire/address.ts';
import { LineClient } from '../../tools/shared/line-client.ts';

/** The certificates for the tests of one file: for the nodes n1 to n4 and the users `admin` and `app`, from one CA. */
export class TestCertificates {
  readonly directory = mkdtempSync(join(tmpdir(), 'raftline-certs-'));

  static async make(days = 365): Promise<TestCertificates> {
    const certificates = new TestCertificates();
    const nodes = ['n1', 'n2', 'n3', 'n4'].map(id => ({ id, address: '127.0.0.1:7001' }));
    await makeCertificates(certificates.directory, { nodes, users: ['admin', 'app'], days });
    return certificates;
  }

  path(file: string): string {
    return join(this.directory, file);
  }

  /** The certificate files of a node or a user. */
  files(name: string) {
    return { cert: this.path(`${name}.crt`), key: this.path(`${name}.key`), ca: this.path('ca.crt') };
  }

  /** The options with which a node uses its certificate. */
  security(id: string, tlsOverrides: object = {}, options: SecurityOptions = {}): Security {
    return new Security(id, { tls: { ...this.files(id), ...tlsOverrides }, ...options });
  }

  /** Connects to a node over TLS, with the certificate of a node or a user if one is named. */
  connect(address: string, name?: string, options: ConnectionOptions = {}): Promise<LineClient> {
    const ca = readFileSync(this.path('ca.crt'));
    const clientCertificate =
      name === undefined
        ? {}
        : { cert: readFileSync(this.path(`${name}.crt`)), key: readFileSync(this.path(`${name}.key`)) };
    return new Promise((resolve, reject) => {
      const socket = connect({ ...parseAddress(address), ca, ...clientCertificate, ...options }, () => {
        socket.off('error', reject);
        resolve(new LineClient(socket));
      });
      socket.once('error', reject);
    });
  }

  remove(): void {
    rmSync(this.directory, { recursive: true, force: true });
  }
}
