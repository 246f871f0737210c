/** A subject alternative name such as `n1.node.raftline` marks the certificate of a cluster node. */
const NODE_SAN_PATTERN = /^DNS:([A-Za-z0-9._-]+)\.node\.raftline$/;

/** The DNS name with which a certificate names a node. */
export function nodeDnsName(id: string): string {
  return `${id}.node.raftline`;
}

/** The parts of a peer's certificate that are read here, as Node.js gives them. */
export interface CertificateNames {
  readonly subject?: { readonly CN?: string | string[] };
  /** Node.js escapes names that contain commas or quotes as JSON strings, so splitting at ", " is safe. */
  readonly subjectaltname?: string;
}

/** The ids of the nodes that a certificate names; none for the certificate of a user. */
export function certificateNodeIds({ subjectaltname = '' }: CertificateNames): string[] {
  return subjectaltname.split(', ').flatMap(name => NODE_SAN_PATTERN.exec(name)?.[1] ?? []);
}

/** The user that a certificate names: its common name. Undefined for the certificate of a node. */
export function certificateUser(certificate: CertificateNames): string | undefined {
  const name = certificate.subject?.CN;
  return typeof name === 'string' && certificateNodeIds(certificate).length === 0 ? name : undefined;
}
