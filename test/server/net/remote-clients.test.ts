import { expect } from 'chai';
import { LineServer } from '../../../server/api/lines/server.ts';
import { type RaftService, withoutRaft } from '../../../server/net/raft-service.ts';
import { Security } from '../../../server/net/security.ts';
import type { Identity } from '../../../server/ports/requests.ts';
import { systemPlatform } from '../../../src/ports/platform.ts';
import { type Failure, failure } from '../../../src/wire/errors.ts';
import type { Request } from '../../../src/wire/ops.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import { TestCertificates } from '../../shared/certificates.ts';
import { long } from '../../shared/long.ts';
import { responderOf } from '../../shared/responders.ts';

const node = withoutRaft({ stage: 8, execute: (_, responder) => responder.reply({ ok: true, rev: 0 }) });

/** The server's reply to a client with this identity, if the service itself accepts everything. */
function outcomeFor(
  identity: Identity,
  options: { isAccessControlOn?: boolean; isInsecure?: boolean; security?: Security },
  op = 'get',
): Promise<string> {
  const service = { ...node, isAccessControlOn: options.isAccessControlOn === true };
  const { security = new Security('n1', { isInsecure: options.isInsecure === true }) } = options;
  const server = new LineServer(service, { platform: systemPlatform, security });
  return codeOf(server, identity, op);
}

async function codeOf(server: LineServer, identity: Identity, op: string): Promise<string> {
  const outcome = await new Promise<Outcome>(reply => {
    server.serve({ op, key: '/a' } as Request, responderOf({ deadline: 0, identity, reply }));
  });
  return outcome.ok ? 'ok' : outcome.error.code;
}

describe('a node without access control', () => {
  it('only clients on the same machine are served, unless the node runs with --insecure', async () => {
    const remote: Identity = { address: '10.0.0.2', isRemote: true };
    expect(await outcomeFor(remote, {})).to.equal('UNAUTHENTICATED');
    expect(await outcomeFor(remote, {}, 'ping')).to.equal('ok');
    expect(await outcomeFor(remote, {}, 'auth')).to.equal('UNAUTHENTICATED');
    expect(await outcomeFor(remote, { isInsecure: true })).to.equal('ok');
    expect(await outcomeFor(remote, { isAccessControlOn: true }), 'then the permissions decide').to.equal(
      'ok',
    );
    expect(await outcomeFor({ ...remote, node: 'n2' }, {}), 'another node').to.equal('ok');
    expect(await outcomeFor({ address: '127.0.0.1', isRemote: false }, {})).to.equal('ok');
  });

  long.it(
    'a remote client with a certificate is served, and one without is rejected while TLS is optional',
    async () => {
      const certificates = await TestCertificates.make();
      const security = certificates.security('n1', { clientAuth: true, isOptional: true });
      try {
        const remote: Identity = { address: '10.0.0.2', isRemote: true };
        expect(await outcomeFor({ ...remote, user: 'app' }, { security })).to.equal('ok');
        expect(await outcomeFor(remote, { security })).to.equal('UNAUTHENTICATED');
      } finally {
        certificates.remove();
      }
    },
  );
});

describe('a remote client', () => {
  const remote: Identity = { address: '10.0.0.2', isRemote: true };

  /** The reply of a server with this service to a remote request. */
  function replyOf(service: RaftService, op = 'get'): Promise<string> {
    const server = new LineServer(service, { platform: systemPlatform, security: new Security('n1') });
    return codeOf(server, remote, op);
  }

  it('a node without a cluster rejects remote clients as uninitialised, since it knows no users', async () => {
    const notMemberFailure = failure('NOT_INITIALISED', 'n1 has lost its data');
    for (const op of ['get', 'set', 'auth', 'status'])
      expect(await replyOf({ ...node, notMemberFailure: notMemberFailure }, op), op).to.equal(
        'NOT_INITIALISED',
      );
  });

  it('a node catches up with the leader before it rejects a remote client because access control is off', async () => {
    expect(await replyOf({ ...node, catchUp: async () => undefined })).to.equal('UNAUTHENTICATED');
    const lag = failure('BUSY', 'too far behind');
    expect(await replyOf({ ...node, catchUp: async () => lag })).to.equal('BUSY');
    const lateService: { isAccessControlOn: boolean } & RaftService = {
      ...node,
      isAccessControlOn: false,
      catchUp: async () => {
        lateService.isAccessControlOn = true;
        return undefined;
      },
    };
    expect(await replyOf(lateService)).to.equal('ok');
  });

  it('a remote request waits while the node is about to join its cluster, as a local request does', async () => {
    const joining: { isAccessControlOn: boolean; notMemberFailure: Failure | undefined } & RaftService = {
      ...node,
      isAccessControlOn: false,
      notMemberFailure: failure('NOT_INITIALISED', 'n1 has no data, and waits for n2'),
      catchUp: async () => {
        joining.notMemberFailure = undefined;
        joining.isAccessControlOn = true;
        return undefined;
      },
    };
    expect(await replyOf(joining)).to.equal('ok');
  });
});
