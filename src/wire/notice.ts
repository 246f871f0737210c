/** The severity of each kind of notice. docs/guides/monitoring.md explains the codes. */
const NOTICE_SEVERITIES = {
  'awaiting-bootstrap': 'warn',
  'not-a-member': 'error',
  'lost-data': 'error',
  removed: 'error',
  fenced: 'error',
  'other-cluster': 'warn',
  'peer-rejected': 'warn',
  'peer-unresolved': 'warn',
  'peer-unreachable': 'warn',
  'link-stalled': 'warn',
  'address-mismatch': 'warn',
  'outdated-members': 'warn',
  'connection-limit': 'error',
  'data-deleted': 'warn',
  'disk-full': 'error',
  'memory-full': 'error',
  'out-of-memory': 'error',
  'short-history': 'warn',
  stalled: 'error',
  behind: 'warn',
  'member-stuck': 'warn',
  'slow-fsync': 'warn',
  'unauthenticated-peers': 'warn',
  'credentials-not-reloaded': 'warn',
  'certificate-expiring': 'warn',
  'certificate-invalid': 'error',
} as const;

export type NoticeCode = keyof typeof NOTICE_SEVERITIES;

/** A problem that needs an operator. */
export interface Notice {
  /** Identifies the problem for programs. Later versions may add codes. */
  readonly code: NoticeCode;
  /** `error`: the node cannot serve some requests. `warn`: anything else. */
  readonly severity: 'warn' | 'error';
  /** What is wrong and what to do, for people. The wording may change. */
  readonly message: string;
}

export function notice(code: NoticeCode, message: string): Notice {
  return { code, severity: NOTICE_SEVERITIES[code], message };
}

/** All messages on one line; undefined if there are none. */
export function formatNotices(notices: readonly Notice[]): string | undefined {
  return notices.map(({ message }) => message).join('; ') || undefined;
}
