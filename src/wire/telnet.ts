/**
 * IAC DO TIMING-MARK (RFC 860), in Latin-1. telnet sends it after Ctrl-C, without a newline, and shows nothing more
 * until it has an answer or the connection closes. These bytes cannot occur in UTF-8.
 */
export const TELNET_TIMING_MARK = '\xff\xfd\x06';
