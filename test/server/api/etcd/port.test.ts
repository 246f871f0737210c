import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { connect } from 'node:tls';
import { expect } from 'chai';
import { Etcd3 } from 'etcd3';
import { parseAddress } from '../../../../src/wire/address.ts';
import { TestCertificates } from '../../../shared/certificates.ts';
import { long } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { dial, openResponse } from '../http/http-client.ts';
import { ONE_NODE } from './etcd-cluster.ts';
import { simulatedEtcd3 } from './etcd3-client.ts';
import { WatchStream } from './watch-stream.ts';

describe(
  'the etcd port',
  simulated(() => {
    const cluster = TestCluster.forSuite(ONE_NODE);

    it('Maintenance.Status returns a header with the revision and the term', async () => {
      await cluster.request('n1', { op: 'set', key: '/app/db', value: 'pg' });
      const { header, version, leader, raftTerm } = await simulatedEtcd3(
        cluster.etcdAddress('n1'),
      ).maintenance.status();
      const { term } = await cluster.request('n1', { op: 'status' });
      expect(version).to.match(/^3\.6\./);
      expect([header.revision, header.raft_term, raftTerm]).to.deep.equal(['1', String(term), String(term)]);
      expect(leader).to.equal(header.member_id);
    });

    it('an unsupported method fails with UNIMPLEMENTED', async () => {
      const failure = await simulatedEtcd3(cluster.etcdAddress('n1'))
        .cluster.memberRemove({ ID: '1' })
        .catch(error => error);
      expect(failure.message).to.include('12 UNIMPLEMENTED');
    });

    it('a line-protocol client is pointed to the right port', async () => {
      for (const line of ['{"op":"get","key":"/app/db"}', 'ping']) {
        const socket = dial(cluster.etcdAddress('n1')).setEncoding('utf8');
        socket.write(`${line}\n`);
        const { ok, error } = JSON.parse(await text(socket));
        expect([ok, error.code]).to.deep.equal([false, 'BAD_REQUEST']);
        expect(error.message).to.match(
          /speaks gRPC, and JSON over HTTP, .*: send JSON lines to port \d+ \(serve --listen\)/,
        );
      }
    });

    it('a shutdown closes streams, so that clients fail over', async () => {
      const response = await openResponse(cluster.etcdAddress('n1'), '/v3/watch', {
        body: '{"create_request":{"key":"L2E="}}',
      });
      const stream = new WatchStream(cluster.etcdAddress('n1'));
      stream.create({ key: '/a' });
      await stream.next();
      const [, lines] = await Promise.all([cluster.stop('n1'), text(response)]);
      const [created, end] = lines
        .trim()
        .split('\n')
        .map(line => JSON.parse(line));
      expect(created.result.created).to.equal(true);
      expect(end.error).to.include({ grpc_code: 14, http_code: 503, message: 'etcdserver: server stopped' });
      expect(await stream.ending()).to.include({ code: 14, details: 'etcdserver: server stopped' });
    });
  }),
);

describe('the etcd port with TLS', () => {
  long.it('gRPC and JSON use TLS when the node does', async () => {
    const certificates = await TestCertificates.make();
    const cluster = new TestCluster();
    cluster.connect = address => certificates.connect(address, 'n1');
    const ca = readFileSync(certificates.path('ca.crt'));
    try {
      const security = certificates.security('n1');
      await cluster.start('n1', { security, etcd: { host: '127.0.0.1', port: 0 } });
      await cluster.initialise('n1');
      const address = cluster.etcdAddress('n1');
      const lineSocket = connect({ ...parseAddress(address), ca, servername: 'localhost' });
      lineSocket.write('ping\n');
      expect(JSON.parse(await text(lineSocket)).error.message).to.include('send JSON lines to port');
      const client = new Etcd3({
        hosts: `https://localhost:${parseAddress(address).port}`,
        credentials: { rootCertificate: ca },
      });
      const { members } = await client.cluster.memberList({});
      client.close();
      expect(members[0]?.clientURLs).to.deep.equal([`https://${address}`]);
      // A proxy that offers both protocols gets HTTP/2, which gRPC needs. If it forwards HTTP/1.1 anyway, that works too.
      const socket = connect({ ...parseAddress(address), ca, ALPNProtocols: ['http/1.1', 'h2'] });
      await once(socket, 'secureConnect');
      expect(socket.alpnProtocol).to.equal('h2');
      socket.end('GET /health HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n');
      expect(await text(socket)).to.match(/^HTTP\/1\.1 200 [\s\S]*"health":"true"/);
    } finally {
      await cluster.close();
      certificates.remove();
    }
  });
});
