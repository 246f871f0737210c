import { rmSync } from 'node:fs';
import type { PeerCertificate } from 'node:tls';
import { expect } from 'chai';
import { connect } from '../../../client/client.ts';
import { type ClientTls, resolveTls, useTlsEverywhere } from '../../../client/connection/tls.ts';
import type { RaftlineError } from '../../../src/wire/errors.ts';
import { issueCertificate } from '../../shared/issue-certificate.ts';
import { long } from '../../shared/long.ts';
import { simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { withEnvironment } from '../outcome.ts';

long.describe(
  'the TLS settings of a client',
  simulated(() => {
    const files = TestCluster.forEachTest();
    const ADDRESS = { host: '127.0.0.1', port: 1 };
    let [ca, cert, key] = ['', '', ''];

    before(async () => {
      ({ cert: ca } = await simulation().holdClock(issueCertificate('ca', { isAuthority: true })));
      ({ cert, key } = await simulation().holdClock(issueCertificate('ann')));
    });

    function fieldOfError(resolve: () => unknown): unknown {
      try {
        return resolve();
      } catch (error) {
        return (error as RaftlineError).failure.field;
      }
    }

    it('TLS is used if the scheme, the option or the default asks for it, and `false` contradicts only a scheme', () => {
      expect([resolveTls(undefined, false), resolveTls(false, false)]).to.deep.equal([undefined, undefined]);
      expect(() => resolveTls(false, true)).to.throw('the option "tls" is false');
      useTlsEverywhere(true);
      const byDefault = resolveTls(undefined, false);
      useTlsEverywhere(false);
      for (const tls of [byDefault, resolveTls(undefined, true), resolveTls({}, false)])
        expect(tls?.optionsFor(ADDRESS)).to.include({ minVersion: 'TLSv1.2' });
    });

    it('the address of a client shows its protocol', () => {
      for (const scheme of ['', 'raftlines://', 'grpc://', 'grpcs://'])
        expect(connect(`${scheme}127.0.0.1:1`).address).to.equal(`${scheme}127.0.0.1:1`);
    });

    it('files from the environment are read again for each connection, and are kept while they are unreadable', () => {
      const path = files.write('ca.crt', ca);
      withEnvironment({ RAFTLINE_TLS_CA: path }, () => {
        const tls = resolveTls(undefined, false) as ClientTls;
        const current = () => String(tls.optionsFor(ADDRESS).ca).trim();
        expect(current()).to.equal(ca.trim());
        files.write('ca.crt', cert);
        expect(current()).to.equal(cert.trim());
        rmSync(path);
        expect(current()).to.equal(cert.trim());
        expect(fieldOfError(() => resolveTls(undefined, false))).to.equal('RAFTLINE_TLS_CA');
      });
      const pair = {
        RAFTLINE_TLS_CERT: files.write('ann.crt', cert),
        RAFTLINE_TLS_KEY: files.write('ann.key', key),
      };
      expect(withEnvironment(pair, () => resolveTls(undefined, false)?.optionsFor(ADDRESS))).to.include.keys(
        'cert',
        'key',
      );
    });

    it('certificates in options are normalised, and an invalid one is named', () => {
      const utf16 = (text: string) => Buffer.from(`\ufeff${text}`, 'utf16le');
      const options = resolveTls({ ca: utf16(ca), cert: utf16(cert), key: utf16(key) }, true)?.optionsFor(
        ADDRESS,
      );
      expect([options?.ca, options?.cert, options?.key].map(pem => String(pem).trim())).to.deep.equal(
        [ca, cert, key].map(pem => pem.trim()),
      );
      expect(String(resolveTls({ cert: utf16(cert) }, true)?.optionsFor(ADDRESS).cert).trim()).to.equal(
        cert.trim(),
      );
      const invalid = [{ ca: 'junk' }, { cert: 'junk' }, { cert: ca, key }];
      expect(invalid.map(tls => fieldOfError(() => resolveTls(tls, true)))).to.deep.equal([
        'tls.ca',
        'tls.cert',
        'tls.key',
      ]);
    });

    it('lists of certificates and keys with a passphrase are left to node:tls, which checks them at once', () => {
      expect(resolveTls({ ca: [ca, cert] } as never, true)?.optionsFor(ADDRESS).ca).to.deep.equal([ca, cert]);
      expect(fieldOfError(() => resolveTls({ cert: ca, key, passphrase: 'x' } as never, true))).to.equal(
        'tls.cert',
      );
    });

    it('a certificate must name the configured host, unless the CA of the cluster has issued it to a node', () => {
      const named = { ...ADDRESS, name: 'db.example' };
      const accepts = (tls: object, name: string) => {
        const certificate = { subject: {}, subjectaltname: `DNS:${name}` } as PeerCertificate;
        return resolveTls(tls, true)?.optionsFor(named).checkServerIdentity?.('', certificate) === undefined;
      };
      expect([accepts({ ca }, 'n1.node.raftline'), accepts({}, 'db.example')]).to.deep.equal([true, true]);
      expect([accepts({}, 'n1.node.raftline'), accepts({ ca }, 'other.example')]).to.deep.equal([
        false,
        false,
      ]);
      expect(
        [named, ADDRESS].map(address => resolveTls({}, true)?.optionsFor(address).servername),
      ).to.deep.equal(['db.example', 'any.node.raftline']);
    });
  }),
);
