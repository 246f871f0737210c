import { timingSafeEqual } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { extname, join, normalize } from 'node:path';
import { promisify } from 'node:util';
import { brotliCompress, constants, gzip } from 'node:zlib';
import { PACKAGE } from '../../src/wire/version.ts';

/** The folder of the page, with its files and compiled modules. */
const ROOT = join(PACKAGE.folder, 'dist', 'page');
const TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.js': 'text/javascript', // browsers read all modules as UTF-8
  '.json': 'application/json',
  '.map': 'application/json',
  '.txt': 'text/plain; charset=utf-8',
};
/** The most bytes of events that wait for one page. */
const MOST_WAITING = 8_388_608;
/** Bytes of a command that a page may send. */
const MOST_COMMAND = 1_048_576;

/** What the server offers to a page that watches the lab. */
export interface Live {
  /** Calls back with every event as text, until the returned function is called. */
  watch(hear: (event: string) => void): () => void;
  /** Runs a command, and resolves with the text to print. */
  execute(line: string): Promise<string>;
}

interface PageServerOptions {
  readonly root?: string;
  readonly port?: number;
  /** The lab. Without it, the page can only show clusters that it simulates itself. */
  readonly live?: Live;
  /** Needed for everything about the lab. */
  readonly token?: string;
}

/**
 * Serves the page, only on the loopback address. Other pages in the same browser must not reach the lab. So the server
 * refuses other origins, and host names other than those of the loopback, since any host name can point to this machine.
 * Access to the lab needs the token that was printed.
 */
export class PageServer {
  readonly #options: PageServerOptions;
  readonly #server: Server;
  readonly #packed = new Map<string, Promise<Buffer>>();

  constructor(options: PageServerOptions = {}) {
    this.#options = options;
    this.#server = createServer((request, response) => {
      this.#route(request, response).catch(error => {
        if (response.headersSent) response.destroy();
        else refuse(response, 500, String(error));
      });
    });
  }

  /** Listens, and resolves with the address to open. */
  open(): Promise<string> {
    return new Promise((resolve, reject) => {
      this.#server
        .once('error', reject)
        .listen(this.#options.port ?? 0, '127.0.0.1', () => resolve(this.address));
    });
  }

  get #port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  get address(): string {
    const { token } = this.#options;
    return `http://127.0.0.1:${this.#port}/${token === undefined ? '' : `?token=${token}`}`;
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
      return refuse(response, 421, 'this server has another name');
    if (origin !== undefined && origin !== `http://${host}`)
      return refuse(response, 403, 'no other page may ask here');
    response.setHeader('cache-control', 'no-cache');
    const url = new URL(request.url ?? '/', `http://${host}`);
    if (url.pathname === '/live' || url.pathname === '/command') return this.#lab(url, request, response);
    if (request.method !== 'GET' && request.method !== 'HEAD') return refuse(response, 405, 'only GET');
    return this.#file(url.pathname, request, response);
  }

  // Files.

  async #file(path: string, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const name = path === '/' ? 'index.html' : normalize(decodeURIComponent(path)).slice(1);
    const type = TYPES[extname(name)];
    if (type === undefined) return refuse(response, 404, 'there is no such file');
    let text: Buffer;
    try {
      text = await readFile(join(this.#options.root ?? ROOT, name));
    } catch {
      return refuse(response, 404, 'there is no such file');
    }
    const encoding = /\bbr\b/.test(String(request.headers['accept-encoding'])) ? 'br' : 'gzip';
    if (name === 'index.html') response.setHeader('content-security-policy', "frame-ancestors 'none'");
    const packed = await this.#pack(`${encoding} ${name}`, text, encoding);
    // The first view has a hundred small files, so each is sent with few headers.
    response.sendDate = false;
    response.removeHeader('connection');
    response.writeHead(200, {
      'content-type': type,
      'content-encoding': encoding,
      'content-length': packed.length,
    });
    response.end(request.method === 'HEAD' ? undefined : packed);
  }

  #pack(name: string, text: Buffer, encoding: 'br' | 'gzip'): Promise<Buffer> {
    let packed = this.#packed.get(name);
    if (packed === undefined) {
      const params = { [constants.BROTLI_PARAM_QUALITY]: constants.BROTLI_MAX_QUALITY };
      packed =
        encoding === 'br' ? promisify(brotliCompress)(text, { params }) : promisify(gzip)(text, { level: 9 });
      this.#packed.set(name, packed);
    }
    return packed;
  }

  // The lab.

  async #lab(url: URL, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { live, token } = this.#options;
    // What a lab says is for its own page. The files are not secret, and such headers would take a tenth of the first view.
    response.setHeader('x-content-type-options', 'nosniff');
    response.setHeader('cross-origin-resource-policy', 'same-origin');
    if (live === undefined || token === undefined) return refuse(response, 404, 'no lab runs here');
    if (!isSame(url.searchParams.get('token') ?? '', token))
      return refuse(response, 403, 'open the address that the lab has printed: its token is wrong here');
    if (url.pathname === '/live') {
      response.writeHead(200, { 'content-type': 'text/event-stream' });
      const stop = live.watch(event => {
        // A page may stop reading, for example on a sleeping laptop. It reconnects by itself.
        if (response.writableLength > MOST_WAITING) response.destroy();
        else response.write(`data: ${event}\n\n`);
      });
      response.on('close', stop);
      return;
    }
    if (request.method !== 'POST') return refuse(response, 405, 'a command is posted');
    let line = '';
    for await (const chunk of request.setEncoding('utf8')) {
      line += chunk;
      if (line.length > MOST_COMMAND) return refuse(response, 413, 'the command is too long');
    }
    const text = await live.execute(line);
    response.writeHead(200, { 'content-type': 'text/plain; charset=utf-8' }).end(text);
  }
}

function refuse(response: ServerResponse, status: number, why: string): void {
  response.writeHead(status, { 'content-type': 'text/plain; charset=utf-8' }).end(`${why}\n`);
}

function isSame(given: string, token: string): boolean {
  const [a, b] = [given, token].map(text => Buffer.from(text));
  return a !== undefined && b !== undefined && a.length === b.length && timingSafeEqual(a, b);
}
