import { timingSafeEqual } from 'node:crypto';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { extname, join, normalize } from 'node:path';
import { promisify } from 'node:util';
import { brotliCompress, constants, gzip } from 'node:zlib';
import { PACKAGE } from '../../src/wire/version.ts';

/** The directory of the page, with its files and compiled modules. */
const PAGE_ROOT = join(PACKAGE.directory, 'dist', 'page');
const CONTENT_TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.js': 'text/javascript', // browsers read all modules as UTF-8
  '.json': 'application/json',
  '.map': 'application/json',
  '.svg': 'image/svg+xml',
  '.txt': 'text/plain; charset=utf-8',
};
/** The limit on the events buffered for one page. */
const MAX_BUFFERED_BYTES = 8_388_608;
const MAX_COMMAND_BYTES = 1_048_576;
/** The best quality takes seconds for a source map, and the page needs one to show its first rule. */
const SOURCE_MAP_BROTLI_QUALITY = 4;

/** The lab's event stream and command interface, as the server exposes them to a page. */
export interface LiveFeed {
  /** Calls back with every event as text, until the returned function is called. */
  watch(listener: (event: string) => void): () => void;
  /** Runs a command, and resolves with the text to print. */
  execute(line: string): Promise<string>;
}

interface PageServerOptions {
  readonly root?: string;
  readonly port?: number;
  /** The path of simulator.js, if it is not in `root`. */
  readonly simulator?: string;
  /** Runs before index.html is read, and may rebuild the page. */
  readonly beforeVisit?: () => Promise<unknown>;
  /** The lab. Without it, the page can only show clusters that it simulates itself. */
  readonly live?: LiveFeed;
  /** The token that the lab's endpoints require. */
  readonly token?: string;
}

/**
 * Serves the page on the loopback address only. Other pages in the same browser must not reach the lab, so the server
 * rejects other origins, and non-loopback host names (DNS rebinding). The lab's endpoints also need the printed token.
 */
export class PageServer {
  readonly #options: PageServerOptions;
  readonly #server: Server;
  readonly #compressedCache = new Map<string, { content: Buffer; compressed: Promise<Buffer> }>();

  constructor(options: PageServerOptions = {}) {
    this.#options = options;
    this.#server = createServer((request, response) => {
      this.#route(request, response).catch(error => {
        if (response.headersSent) response.destroy();
        else sendError(response, 500, String(error));
      });
    });
  }

  /** Listens, and resolves with the address to open. */
  async open(): Promise<string> {
    await once(this.#server.listen(this.#options.port ?? 0, '127.0.0.1'), 'listening');
    return this.address;
  }

  get address(): string {
    const { token } = this.#options;
    const { port } = this.#server.address() as AddressInfo;
    return `http://127.0.0.1:${port}/${token === undefined ? '' : `?token=${token}`}`;
  }

  close(): Promise<void> {
    const closed = new Promise<void>(resolve => this.#server.close(() => resolve()));
    this.#server.closeAllConnections();
    return closed;
  }

  async #route(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { host = '', origin } = request.headers;
    // Any port is allowed, because the page may be reached through a forwarded port.
    if (!/^(?:127\.0\.0\.1|localhost)(?::\d+)?$/.test(host))
      return sendError(response, 421, 'invalid Host header');
    if (origin !== undefined && origin !== `http://${host}`)
      return sendError(response, 403, 'cross-origin requests are not allowed');
    const url = new URL(request.url ?? '/', `http://${host}`);
    // Modules omit this header to keep the first page load small. They have neither an expiry nor Last-Modified, so
    // browsers do not reuse them either.
    if (extname(url.pathname) !== '.js') response.setHeader('cache-control', 'no-cache');
    if (url.pathname === '/live' || url.pathname === '/command')
      return this.#serveLab(url, request, response);
    if (request.method !== 'GET' && request.method !== 'HEAD')
      return sendError(response, 405, 'method not allowed: use GET');
    return this.#serveFile(url.pathname, request, response);
  }

  async #serveFile(path: string, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const name = path === '/' ? 'index.html' : normalize(decodeURIComponent(path)).slice(1);
    const type = CONTENT_TYPES[extname(name)];
    if (type === undefined) return sendError(response, 404, 'not found');
    const { root = PAGE_ROOT, simulator, beforeVisit } = this.#options;
    if (name === 'index.html') await beforeVisit?.();
    let content: Buffer;
    try {
      content = await readFile(name === 'simulator.js' && simulator ? simulator : join(root, name));
    } catch {
      return sendError(response, 404, 'not found');
    }
    const encoding = /\bbr\b/.test(String(request.headers['accept-encoding'])) ? 'br' : 'gzip';
    if (name === 'index.html') response.setHeader('content-security-policy', "frame-ancestors 'none'");
    const compressed = await this.#compress(`${encoding} ${name}`, content, encoding);
    // The first page load fetches about two hundred small modules, so the headers are kept minimal.
    response.sendDate = false;
    response.removeHeader('connection');
    response.writeHead(200, {
      'content-type': type,
      'content-encoding': encoding,
      'content-length': compressed.length,
    });
    response.end(request.method === 'HEAD' ? undefined : compressed);
  }

  #compress(name: string, content: Buffer, encoding: 'br' | 'gzip'): Promise<Buffer> {
    const cached = this.#compressedCache.get(name);
    // A rebuild changes files, and keeps their names.
    if (cached?.content.equals(content)) return cached.compressed;
    const quality = name.endsWith('.map') ? SOURCE_MAP_BROTLI_QUALITY : constants.BROTLI_MAX_QUALITY;
    const params = { [constants.BROTLI_PARAM_QUALITY]: quality };
    const compressed =
      encoding === 'br'
        ? promisify(brotliCompress)(content, { params })
        : promisify(gzip)(content, { level: 9 });
    this.#compressedCache.set(name, { content, compressed });
    return compressed;
  }

  async #serveLab(url: URL, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { live, token } = this.#options;
    // Only the lab's endpoints get security headers. Static files are public, and the headers would add a tenth to the
    // first page load.
    response.setHeader('x-content-type-options', 'nosniff');
    response.setHeader('cross-origin-resource-policy', 'same-origin');
    if (live === undefined || token === undefined) return sendError(response, 404, 'no lab is running');
    if (!tokensMatch(url.searchParams.get('token') ?? '', token))
      return sendError(response, 403, 'invalid token: open the URL that the lab printed');
    if (url.pathname === '/live') {
      response.writeHead(200, { 'content-type': 'text/event-stream' });
      const stop = live.watch(event => {
        // A page may stop reading, for example on a sleeping laptop. It reconnects by itself.
        if (response.writableLength > MAX_BUFFERED_BYTES) response.destroy();
        else response.write(`data: ${event}\n\n`);
      });
      response.on('close', stop);
      return;
    }
    if (request.method !== 'POST') return sendError(response, 405, 'method not allowed: use POST');
    let line = '';
    for await (const chunk of request.setEncoding('utf8')) {
      line += chunk;
      if (line.length > MAX_COMMAND_BYTES) return sendError(response, 413, 'the command is too long');
    }
    const content = await live.execute(line);
    response.writeHead(200, { 'content-type': 'text/plain; charset=utf-8' }).end(content);
  }
}

function sendError(response: ServerResponse, status: number, reason: string): void {
  response.writeHead(status, { 'content-type': 'text/plain; charset=utf-8' }).end(`${reason}\n`);
}

function tokensMatch(presented: string, token: string): boolean {
  const [a, b] = [Buffer.from(presented), Buffer.from(token)];
  return a.length === b.length && timingSafeEqual(a, b);
}
