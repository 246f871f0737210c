import { expect } from 'chai';
import { LineServer } from '../../../src/api/lines/server.ts';
import { Security } from '../../../src/net/security.ts';
import { systemPlatform } from '../../../src/ports/platform.ts';
import type { Identity, Responder, Service } from '../../../src/ports/requests.ts';
import { type Failure, failure } from '../../../src/wire/errors.ts';
import type { Request } from '../../../src/wire/ops.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import { TestCertificates } from '../../shared/certificates.ts';
import { long } from '../../shared/long.ts';

/** The server's reply to a client with this identity, if the service itself accepts everything. */
function outcomeFor(
  identity: Identity,
  options: { isAccessControlOn?: boolean; isInsecure?: boolean; security?: Security },
  op = 'get',
): string {
  const service: Service = {
    stage: 8,
    isAccessControlOn: options.isAccessControlOn === true,
    execute: (_, responder) => responder.reply({ ok: true, rev: 0 }),
  };
  const { security = new Security('n1', { isInsecure: options.isInsecure === true }) } = options;
  const server = new LineServer(service, { platform: systemPlatform, security });
  let outcome: Outcome | undefined;
  const responder: Responder = {
    deadline: 0,
    identity,
    reply: result => {
      outcome = result;
    },
  };
  server.serve({ op, key: '/a' } as Request, responder);
  return outcome?.ok === false ? outcome.error.code : 'ok';
}

describe('a node without access control', () => {
  it('only clients on the same machine are served, unless the node runs with --insecure', () => {
    const remote: Identity = { address: '10.0.0.2', isRemote: true };
    expect(outcomeFor(remote, {})).to.equal('UNAUTHENTICATED');
    expect(outcomeFor(remote, {}, 'ping')).to.equal('ok');
    expect(outcomeFor(remote, {}, 'auth')).to.equal('UNAUTHENTICATED');
    expect(outcomeFor(remote, { isInsecure: true })).to.equal('ok');
    expect(outcomeFor(remote, { isAccessControlOn: true }), 'then the permissions decide').to.equal('ok');
    expect(outcomeFor({ ...remote, node: 'n2' }, {}), 'another node').to.equal('ok');
    expect(outcomeFor({ address: '127.0.0.1', isRemote: false }, {})).to.equal('ok');
  });

  long.it(
    'a remote client with a certificate is served, and one without is rejected while TLS is optional',
    async () => {
      const certificates = await TestCertificates.make();
      const security = certificates.security('n1', { clientAuth: true, isOptional: true });
      try {
        const remote: Identity = { address: '10.0.0.2', isRemote: true };
        expect(outcomeFor({ ...remote, user: 'app' }, { security })).to.equal('ok');
        expect(outcomeFor(remote, { security })).to.equal('UNAUTHENTICATED');
      } finally {
        certificates.remove();
      }
    },
  );
});

describe('a remote client', () => {
  const remote: Identity = { address: '10.0.0.2', isRemote: true };

  const node: Service = {
    stage: 8,
    isAccessControlOn: false,
    execute: (_, responder) => responder.reply({ ok: true, rev: 0 }),
  };

  /** The reply of a server with this service to a remote request. */
  async function replyOf(service: Service, op = 'get'): Promise<string> {
    const server = new LineServer(service, { platform: systemPlatform, security: new Security('n1') });
    const outcome = await new Promise<Outcome>(outcome => {
      server.serve({ op, key: '/a' } as Request, { deadline: 0, identity: remote, reply: outcome });
    });
    return outcome.ok ? 'ok' : outcome.error.code;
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
    const lateService: { isAccessControlOn: boolean } & Service = {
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
    const joining: { isAccessControlOn: boolean; notMemberFailure: Failure | undefined } & Service = {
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
