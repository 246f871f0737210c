import type { ClientOrigin, PeerOrigin, RequestOrigin, Responder } from '../../server/ports/requests.ts';

/** The members of a responder and of its origin, side by side. With `peer`, another node has forwarded the request. */
export type ResponderFields = Partial<Omit<Responder, 'origin'> & Omit<ClientOrigin, 'is'>> & {
  readonly peer?: Partial<PeerOrigin>;
};

/** By default, an anonymous client has sent the request, and ignores the reply. */
export function responderOf(fields: ResponderFields = {}): Responder {
  const { deadline = 5_000, login, certificateName, reply = () => {}, peer, ...client } = fields;
  const origin: RequestOrigin =
    peer === undefined
      ? { is: 'client', identity: undefined, ...client }
      : { is: 'peer', term: 0, ticket: undefined, isOrdered: false, pipeline: 0, ...peer };
  return { deadline, origin, login, certificateName, reply };
}
