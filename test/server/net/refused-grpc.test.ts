import { expect } from 'chai';
import type { RunningNode } from '../../../server/node/options.ts';
import { addEventsListener } from '../../../server/ports/events.ts';
import { TestCertificates } from '../../shared/certificates.ts';
import { long } from '../../shared/long.ts';
import { startNode } from '../../shared/nodes.ts';
import { runInProcess } from '../../shared/program.ts';

long.describe('a gRPC client at the line port', () => {
  let certificates: TestCertificates;
  let node: RunningNode;
  let removeListener = () => {};
  const logged: string[] = [];

  before(async () => {
    certificates = await TestCertificates.make();
    removeListener = addEventsListener(({ message }) => logged.push(message));
  });
  after(() => {
    removeListener();
    certificates.remove();
  });
  afterEach(() => node.close());

  for (const scheme of ['grpc', 'grpcs'])
    it(`is refused over ${scheme}, and the log names the flags once`, async () => {
      const isSecure = scheme === 'grpcs';
      node = await startNode(0, isSecure ? { security: certificates.security('n1') } : {});
      logged.length = 0;
      const flags = [
        '--address',
        `${scheme}://${node.address}`,
        ...(isSecure ? ['--tls-ca', certificates.path('ca.crt')] : []),
      ];
      for (const _ of [1, 2])
        expect((await runInProcess(['get', '/a', ...flags])).err).to.include('no node is reachable');
      expect(logged).to.have.length(1);
      expect(logged[0])
        .to.include('refused a gRPC client from 127.0.0.1')
        .and.include('--etcd')
        .and.include('--grpc-listen');
    });
});
