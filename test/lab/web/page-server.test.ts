import { request } from 'node:http';
import { expect } from 'chai';
import { PageServer } from '../../../lab/cluster/page-server.ts';

const TOKEN = 'abc';

describe('the HTTP server of the lab page', () => {
  let server: PageServer;
  let port: number;
  const executed: string[] = [];

  before(async () => {
    const execute = async (line: string) => {
      executed.push(line);
      return 'done';
    };
    server = new PageServer({ token: TOKEN, live: { watch: () => () => {}, execute } });
    port = Number(new URL(await server.open()).port);
  });

  after(() => server.close());

  interface RequestOptions {
    readonly method?: string;
    readonly headers?: Readonly<Record<string, string>>;
    readonly body?: string;
  }

  function sendRequest(
    path: string,
    { method = 'GET', headers = {}, body }: RequestOptions = {},
  ): Promise<{ status?: number; type?: string }> {
    return new Promise((resolve, reject) => {
      const call = request({ host: '127.0.0.1', port, path, method, headers }, response => {
        response.resume();
        const { 'content-type': type } = response.headers;
        resolve({ ...(response.statusCode && { status: response.statusCode }), ...(type && { type }) });
      });
      call.on('error', reject).end(body);
    });
  }

  it('the server sends the page and its modules', async () => {
    expect(await sendRequest('/')).to.deep.equal({ status: 200, type: 'text/html; charset=utf-8' });
    expect(await sendRequest('/lab/web/page/page.js')).to.deep.equal({
      status: 200,
      type: 'text/javascript',
    });
  });

  it('the server does not serve files that are not part of the page', async () => {
    for (const path of [
      '/../raftline.cjs',
      '/..%2f..%2fpackage.json',
      '/web/../../../package.json',
      '/%00',
      '/%',
    ])
      expect((await sendRequest(path)).status, path).to.be.within(400, 599);
  });

  it('a request with a foreign Host header is rejected, to prevent DNS rebinding', async () => {
    expect((await sendRequest('/', { headers: { host: `evil.example:${port}` } })).status).to.equal(421);
  });

  it('a command from another origin or without the token is rejected', async () => {
    const command = { method: 'POST', body: 'kill n1' };
    const origin = `http://127.0.0.1:${port}`;
    const path = `/command?token=${TOKEN}`;
    expect(
      (await sendRequest(path, { ...command, headers: { origin: 'https://evil.example' } })).status,
    ).to.equal(403);
    expect((await sendRequest(path, { ...command, headers: { origin: 'null' } })).status).to.equal(403);
    expect((await sendRequest('/command', { ...command, headers: { origin } })).status).to.equal(403);
    expect((await sendRequest('/live?token=abd')).status).to.equal(403);
    expect((await sendRequest(path)).status).to.equal(405);
    expect(executed).to.deep.equal([]);
    expect((await sendRequest(path, { ...command, headers: { origin } })).status).to.equal(200);
    expect(executed).to.deep.equal(['kill n1']);
  });
});
