import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import { advance, simulated } from '../../../shared/simulated.ts';
import { ANY_PORT, TestCluster } from '../../../shared/test-cluster.ts';
import { dial } from './http-client.ts';

const get = (path: string): string => `GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`;

describe(
  'an HTTP client that half-closes after pipelined requests',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1, http: ANY_PORT });

    it('gets the last response too, if that takes an event-loop iteration', async () => {
      await cluster.set('n1', '/a', 'value');
      const socket = dial(cluster.httpAddress('n1'));
      const replies = await text(socket.end(get('/livez').repeat(20) + get('/keys/a').repeat(3)));
      expect(replies.match(/\r\n\r\nvalue/g)).to.have.length(3);
    });

    it('gets the response to a single readiness probe', async () => {
      const socket = dial(cluster.httpAddress('n1'));
      expect(await text(socket.end(get('/readyz')))).to.match(/^HTTP\/1\.1 200 /);
    });

    it('does not keep a long poll open as its last request', async () => {
      const { rev } = await cluster.set('n1', '/a', 'value');
      dial(cluster.httpAddress('n1'))
        .end(get('/livez').repeat(20) + get(`/keys/a?wait=${rev}`))
        .resume();
      await advance(1_100);
      expect(await cluster.status('n1')).to.include({ watches: 0 });
    });
  }),
);
