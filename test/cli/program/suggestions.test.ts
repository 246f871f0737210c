import { expect } from 'chai';
import { runInProcess } from '../../shared/program.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'a name from another tool',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1 });

    for (const [line, meant] of Object.entries({
      'serve --server 127.0.0.1:10001': '--listen',
      'serve --port 8001': '--listen',
      'serve -p 8001': '--listen',
      '--endpoints 127.0.0.1:7001 get /a': '--address',
      '--endpoints=127.0.0.1:7001 get /a': '--address',
      '--host localhost get /a': '--address',
      '-p 7001': '--address',
      '-p 7001 get /a': '--address',
      'get -p 7001 /a': '--address',
      'get /a -p 7001': '--address',
      'get /app/ --prefix': 'list --values',
      leader: 'status',
      '--stale gte /a': 'get',
    }))
      it(`in raftline ${line} gets the suggestion ${meant}`, async () => {
        const { status, err } = await runInProcess(line.split(' '));
        expect(status).to.equal(2);
        expect(err).to.include(`did you mean ${meant}?`);
      });

    for (const [request, meant] of [
      [{ op: 'get', path: '/a' }, '"key"'],
      [{ op: 'list', path: '/a' }, '"prefix"'],
      [{ op: 'leader' }, 'status'],
    ] as const)
      it(`in ${JSON.stringify(request)} gets the suggestion ${meant}`, async () => {
        const { error } = await cluster.request('n1', request);
        expect(error?.message).to.include(`did you mean ${meant}?`);
      });
  }),
);
