import type { ConnectionOptions } from 'node:tls';
import { isUnauthenticated } from './connection-login.ts';
import type { DialledAddress } from './link.ts';
import type { ClientTls, DialTls } from './tls.ts';

/**
 * The certificate that one connection has presented. Unlike a password it cannot be sent again, so if a node refuses it
 * and the files have another one, only a new connection helps.
 */
export class ConnectionCertificate implements DialTls {
  readonly #tls: ClientTls;
  #presented: ConnectionOptions | undefined;
  #isOutdated = false;

  constructor(tls: ClientTls) {
    this.#tls = tls;
  }

  /** Whether it has been refused, and replaced in its file. */
  get isOutdated(): boolean {
    return this.#isOutdated;
  }

  optionsFor(address: DialledAddress): ConnectionOptions {
    this.#presented = this.#tls.optionsFor(address);
    return this.#presented;
  }

  /** Returns the error to report for a request or a stream. It is retryable if a new connection may help. */
  handleError<Reason>(error: Reason): Reason {
    if (!isUnauthenticated(error) || error.retry || this.#presented === undefined) return error;
    this.#isOutdated ||= this.#tls.hasOtherCertificate(this.#presented);
    return this.#isOutdated ? { ...error, retry: true } : error;
  }
}
