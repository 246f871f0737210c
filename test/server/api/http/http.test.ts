import { readFileSync } from 'node:fs';
import type { OutgoingHttpHeaders } from 'node:http';
import { request as securely } from 'node:https';
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import type { RunningNode } from '../../../../server/node/options.ts';
import { parseAddress } from '../../../../src/wire/address.ts';
import { LineClient } from '../../../../tools/shared/line-client.ts';
import { TestCertificates } from '../../../shared/certificates.ts';
import { eventually } from '../../../shared/cluster.ts';
import { long, slow } from '../../../shared/long.ts';
import { startNode } from '../../../shared/nodes.ts';
import { cheapHash } from '../../../shared/passwords.ts';
import { fakeRoom, resetRoom } from '../../../shared/room.ts';
import { advance, now, simulated } from '../../../shared/simulated.ts';
import { ANY_PORT, TestCluster } from '../../../shared/test-cluster.ts';
import { dial, sendHttp } from './http-client.ts';

describe(
  'the HTTP port',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1, http: ANY_PORT });
    let node: RunningNode;
    let client: LineClient;

    before(async () => {
      node = cluster.node('n1').running as RunningNode;
      client = await LineClient.connect(node.address);
      await set('/app/db', 'pö\r\nSet-Cookie: a=b\n');
    });

    const get = (path: string, headers: OutgoingHttpHeaders = {}, method = 'GET', target = node) =>
      sendHttp(target.httpAddress ?? '', path, { headers, method });

    const set = async (key: string, value: string) =>
      (await client.request({ op: 'set', key, value })).mod as number;

    it('an unknown parameter is rejected before the wait for a change', async () => {
      const rev = await set('/app/idle', '');
      const startedAt = now();
      expect(await get(`/keys/app/idle?wait=${rev}&colour=red`)).to.include({ status: 400 });
      expect(now() - startedAt).to.be.below(1_000);
    });

    slow.it('a long poll whose client has gone reads nothing', async () => {
      const countGets = async () =>
        /^raftline_requests_total\{op="get".*/m.exec((await get('/metrics')).text)?.[0];
      const rev = await set('/app/idle', '');
      await get('/keys/app/idle');
      const before = await countGets();
      const socket = dial(node.httpAddress ?? '');
      socket.write(`GET /keys/app/idle?wait=${rev} HTTP/1.1\r\nHost: localhost\r\n\r\n`);
      await eventually(
        'the long poll is waiting',
        async () => (await client.request('status')).watches === 1,
      );
      socket.destroy();
      await eventually('the long poll has ended', async () => (await client.request('status')).watches === 0);
      await advance(100);
      expect(await countGets())
        .to.be.a('string')
        .that.equals(before);
    });

    slow.it(
      'with hundreds of connections and a short heap, keys get 503 before the line protocol is refused',
      async () => {
        const idle: LineClient[] = [];
        while (idle.length <= 256) idle.push(await LineClient.connect(node.address));
        async function answersWithRoom(freeBytes: number) {
          fakeRoom(bytes => bytes <= freeBytes);
          const { error } = await LineClient.request(node.address, { op: 'get', key: '/app/db' });
          return {
            keys: (await get('/keys/app/db')).status,
            probe: (await get('/livez')).status,
            lines: error?.code ?? 'ok',
            openLines: (await client.request({ op: 'get', key: '/app/db' })).ok,
          };
        }
        try {
          const served = { keys: 200, probe: 200, lines: 'ok', openLines: true };
          expect(await answersWithRoom(0)).to.eql({ ...served, keys: 503 });
          expect(await answersWithRoom(-1)).to.eql({ ...served, keys: 503, lines: 'BUSY' });
          expect(await answersWithRoom(Number.POSITIVE_INFINITY)).to.eql(served);
        } finally {
          resetRoom();
          await Promise.all(idle.map(connection => connection.close()));
        }
      },
    );

    it('GET returns the value of a key unchanged, with its revisions in the headers', async () => {
      const mod = await set('/app/new', 'pö\r\nSet-Cookie: a=b\n');
      const { status, headers, text } = await get('/keys/app/new');
      expect(status).to.equal(200);
      expect(text).to.equal('pö\r\nSet-Cookie: a=b\n');
      expect(headers).to.include({
        'raftline-mod': `${mod}`,
        'raftline-create': `${mod}`,
        'raftline-version': '1',
      });
      expect(headers).to.include({
        'content-type': 'text/plain; charset=utf-8',
        'x-content-type-options': 'nosniff',
      });
      expect(Number(headers['raftline-rev'])).to.be.at.least(mod);
      expect(headers).to.not.have.property('set-cookie');
    });

    it('?bytes returns the decoded bytes of a binary value', async () => {
      await set('/app/file', 'data:application/octet-stream;base64,/wA=');
      const response = await get('/keys/app/file?bytes');
      expect(response.headers['content-type']).to.equal('application/octet-stream');
      expect(response.bytes).to.deep.equal(Buffer.of(0xff, 0));
      expect((await get('/keys/app/file')).text, 'the value itself').to.match(/^data:/);
      expect((await get('/keys/app/?bytes')).text).to.include('bytes applies only to a single key');
    });

    slow.it('a path is taken literally: it is not normalised, and is percent-decoded once', async () => {
      for (const [path, key] of [
        ['/a%2Fb', '/a/b'],
        ['/a/../b', '/a/../b'],
        ['//x', '//x'],
        ['/100%25', '/100%'],
        ['/%252F', '/%2F'],
        ['/a+b', '/a+b'],
        ['/%C3%A4%3F%23', '/ä?#'],
      ] as const) {
        await set(key, `of ${key}`);
        expect((await get(`/keys${path}`)).text, path).to.equal(`of ${key}`);
      }
      await set('no slash', 'x');
      expect((await get('/keys?key=no+slash')).text).to.equal('x');
      await set('/dir/', 'y');
      expect((await get('/keys?key=%2Fdir%2F')).text).to.equal('y');
      expect((await get(`http://${node.httpAddress}/keys/a/../b`)).text, 'as a proxy asks').to.equal(
        'of /a/../b',
      );
      for (const path of ['/%', '/%zz', '/%ff', '/%ED%A0%80']) {
        const { status, text } = await get(`/keys${path}`);
        expect(status, path).to.equal(400);
        expect(text).to.match(/^BAD_REQUEST: /);
      }
    });

    it('a path that ends with a slash lists its keys, page by page', async () => {
      for (const name of ['a', 'b', 'c/d']) await set(`/list/${name}`, name);
      const { headers, text } = await get('/keys/list/?limit=2');
      expect(headers['content-type']).to.equal('application/json');
      const page = JSON.parse(text);
      expect(page.entries.map((entry: { value: string }) => entry.value)).to.deep.equal(['a', 'b']);
      const rest = JSON.parse((await get(`/keys/list/?limit=2&after=${encodeURIComponent(page.next)}`)).text);
      expect(rest).to.deep.include({ next: null });
      expect(rest.entries).to.have.length(1);
      const names = JSON.parse((await get('/keys/list/?values=false&depth=1')).text);
      expect(names.keys).to.deep.equal(['/list/a', '/list/b', '/list/c/']);
      expect(JSON.parse((await get('/keys/nothing/')).text).entries).to.deep.equal([]);
    });

    it('a timeout above the maximum delay of a Node.js timer is accepted', async () => {
      expect((await get('/keys/app/db?timeout=9000000000')).status).to.equal(200);
    });

    it('errors have the usual HTTP status codes', async () => {
      const absent = await get('/keys/none');
      expect(absent.status).to.equal(404);
      expect(absent.headers).to.have.property('raftline-rev');
      const head = await get('/keys/app/db', {}, 'HEAD');
      expect(head).to.include({ status: 200, text: '' });
      expect(head.headers['content-length']).to.equal(`${Buffer.byteLength('pö\r\nSet-Cookie: a=b\n')}`);
      for (const method of ['PUT', 'POST', 'DELETE', 'OPTIONS']) {
        const { status, headers } = await get('/keys/app/db', {}, method);
        expect(status, method).to.equal(405);
        expect(headers.allow).to.equal('GET, HEAD');
      }
      expect((await get('/nothing')).status).to.equal(404);
      for (const [query, message] of [
        ['?dept=1', /has no field "dept": did you mean "depth"/],
        ['?limit=many', /"limit" must be/],
        ['?wait=now', /wait must be a revision/],
        ['?wait=1&timeout=soon', /timeout must be a number/],
        ['?read=stale&read=stale', /given twice/],
        ['?key=%2Fa', /not in both/],
        ['?__proto__=1', /has no field/],
      ] as const) {
        const { status, text } = await get(`/keys/list/${query}`);
        expect(status, query).to.equal(400);
        expect(text).to.match(message);
      }
    });

    it('HTTP requests never change data, since any web page can make a browser send one', async () => {
      const mod = await set('/kept', 'x');
      for (const path of [
        '/keys/kept?op=remove',
        '/keys?key=/kept&op=remove',
        '/keys/kept?op=set&value=y',
        '/keys/kept?op=set&value=y&wait=0',
        '/keys/?op=users',
      ]) {
        const { status, text } = await get(path);
        expect(status, path).to.equal(400);
        expect(text).to.match(/the HTTP API is read-only/);
      }
      expect((await get('/keys/kept')).headers).to.include({ 'raftline-mod': `${mod}` });
    });

    it('a non-HTTP client gets an error that names this port’s protocol and the line-protocol port', async () => {
      const message = `this port speaks HTTP, not the line protocol: send JSON lines to port ${parseAddress(node.address).port}`;
      const replies = await Promise.all(
        ['{"op":"ping"}\n', 'ping\n', 'PING\n', 'get / HTTP/1.1\r\n\r\n', 'GET / HTTP/1.1\r\n:\r\n\r\n'].map(
          input => {
            const socket = dial(node.httpAddress ?? '');
            socket.write(input);
            return text(socket);
          },
        ),
      );
      const [json = '', word = '', capitals, method, header] = replies;
      for (const line of [json, word]) expect(JSON.parse(line).error.message).to.include(message);
      for (const reply of [capitals, method])
        expect(reply)
          .to.match(/^HTTP\/1.1 400 Bad Request\r\n/)
          .and.include(`\r\n\r\n${message}`);
      expect(header).to.equal('HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n');
    });

    it('?wait=REV returns at the first change to a key or prefix after REV', async () => {
      const first = await set('/wait/a', '1');
      const lateWait = get(`/keys/wait/a?wait=${first}`);
      const prefixWait = get(`/keys/wait/?wait=${first}`);
      await eventually(
        'both long polls are waiting',
        async () => (await client.request('status')).watches === 2,
      );
      await set('/other', '1');
      await set('/wait/a', '2');
      expect((await lateWait).text).to.equal('2');
      expect(JSON.parse((await prefixWait).text).entries[0].value).to.equal('2');
      expect((await get(`/keys/wait/a?wait=${first}`)).text, 'at once').to.equal('2');
      expect((await get('/keys/wait/a?wait=999999')).text, 'of another cluster').to.equal('2');
      const { headers } = await get('/keys/wait/a?wait=99&timeout=1');
      const removed = get(`/keys/wait/a?wait=${headers['raftline-rev']}`);
      await client.request({ op: 'remove', key: '/wait/a' });
      expect((await removed).status).to.equal(404);
      await eventually('no long poll is waiting', async () => (await client.request('status')).watches === 0);
    });

    long.it(
      'a long poll without a change returns the current value at its timeout, by default after a minute',
      async () => {
        const mod = await set('/quiet', 'same');
        for (const [query, timeoutMs] of [
          ['&timeout=2500', 2_500],
          ['', 60_000],
        ] as const) {
          const startedAt = now();
          expect((await get(`/keys/quiet?wait=${mod}${query}`)).text).to.equal('same');
          expect(now() - startedAt).to.be.within(timeoutMs, timeoutMs + 10);
        }
      },
    );

    it('/changes lists the history of a key or of the keys below a path', async () => {
      await client.request({ op: 'set', key: '/past/a', value: '1' });
      const { rev = 0 } = await client.request({ op: 'remove', key: '/past/a' });
      const changesIn = async (path: string) =>
        JSON.parse((await get(path)).text).changes.map((change: { type: string }) => change.type);
      expect(await changesIn('/changes/past/')).to.deep.equal(['set', 'remove']);
      expect(await changesIn(`/changes/past/a?from=${rev}`)).to.deep.equal(['remove']);
      expect(await changesIn('/changes/past/?since=2100-01-01T00:00:00Z')).to.deep.equal([]);
      expect(await get('/changes/past/?since=yesterday')).to.include({ status: 400 });
      expect(await get('/changes/past/?wait=1')).to.include({ status: 400 });
    });

    slow.it('/metrics reports measurements in the Prometheus format', async () => {
      await client.request({ op: 'get', key: '/app/db' });
      for (let count = 0; count < 10; count += 1) await set('/app/counted', `${count}`);
      const { headers, text } = await get('/metrics');
      expect(headers['content-type']).to.include('text/plain; version=0.0.4');
      const value = (name: string) => Number(new RegExp(`^${name} (\\S+)$`, 'm').exec(text)?.[1]);
      expect(value('raftline_requests_total\\{op="get",code="OK"\\}')).to.be.at.least(1);
      expect(value('raftline_request_duration_seconds_count\\{op="set"\\}')).to.be.at.least(10);
      expect(value('raftline_fsync_duration_seconds_count')).to.be.at.least(1);
      expect(value('raftline_leader')).to.equal(1);
      expect(value('raftline_leader_changes_total')).to.equal(1);
      expect(value('raftline_member_lag_entries\\{member="n1"\\}')).to.equal(0);
      expect(value('raftline_store_bytes')).to.be.above(0);
      expect(value('process_resident_memory_bytes')).to.be.above(0);
      expect(text, 'what is kept here').to.not.include('/app');
    });

    it('a web page cannot read keys through DNS rebinding', async () => {
      const { status, text } = await get('/keys/app/db', { host: 'evil.example:80' });
      expect(status).to.equal(421);
      expect(text).to.include('localhost');
      const forgedHeaders = { host: 'evil.example:80', authorization: 'Basic YTpi' };
      expect((await get('/keys/app/db', forgedHeaders)).status, 'such a page can send any header').to.equal(
        421,
      );
      expect((await get('/keys/app/db', { host: 'localhost:1' })).status).to.equal(200);
      // On 0.0.0.0, remote clients may use any host name, but local ones are still checked against DNS rebinding.
      const open = await startNode(0, { http: { host: '0.0.0.0', port: 0 } });
      try {
        const statusForHost = async (host: string) => (await get('/keys/none', { host }, 'GET', open)).status;
        expect(await statusForHost('evil.example')).to.equal(421);
        expect([await statusForHost('localhost'), await statusForHost('192.0.2.1:80')]).to.deep.equal([
          404, 404,
        ]);
      } finally {
        await open.close();
      }
    });

    slow.it('with access control on, a request needs a user with permission for the key', async () => {
      const basic = (user: string) => ({
        authorization: `Basic ${Buffer.from(`${user}:secret of ${user}`).toString('base64')}`,
      });
      const ok = async (fields: object) => expect(await client.request(fields)).to.include({ ok: true });
      await ok({ op: 'set-role', role: 'app', read: ['/app/'] });
      await ok({ op: 'set-user', user: 'root', hash: cheapHash('secret of root'), all: true });
      await ok({ op: 'set-user', user: 'app', hash: cheapHash('secret of app'), roles: ['app'] });
      await ok({ op: 'access', on: true });
      try {
        const anonymous = await get('/keys/app/db');
        expect(anonymous.status).to.equal(401);
        expect(anonymous.headers['www-authenticate']).to.match(/^Basic /);
        expect(anonymous.text).to.include('curl --user').and.not.include('"op"');
        expect((await get('/keys/app/db', basic('stranger'))).status).to.equal(401);
        expect((await get('/keys/app/db', basic('app'))).status).to.equal(200);
        expect((await get('/keys/wait/a', basic('app'))).status).to.equal(403);
        expect((await get('/keys/?wait=1', basic('app'))).status).to.equal(403);
        for (const path of ['/livez', '/readyz', '/metrics'])
          expect((await get(path)).status, path).to.equal(200);
      } finally {
        await ok({ op: 'auth', user: 'root', password: 'secret of root' });
        await ok({ op: 'access', on: false });
      }
    });

    it('/readyz says why a node is not ready, and a shutdown completes long polls', async () => {
      const other = await startNode(8, { data: cluster.path('other'), http: ANY_PORT });
      expect(await get('/readyz', {}, 'GET', other)).to.include({
        status: 503,
        text: 'n1 waits for a cluster\n',
      });
      expect(await get('/livez', {}, 'GET', other)).to.include({ status: 200, text: 'ok\n' });
      expect((await get('/keys/a', {}, 'GET', other)).status).to.equal(503);
      const line = await LineClient.connect(other.address);
      await line.request({ op: 'init', nodes: { n1: other.address } });
      await eventually(
        'the node is the leader',
        async () => (await get('/readyz', {}, 'GET', other)).status === 200,
      );
      const waiting = get('/keys/a?wait=0', {}, 'GET', other);
      await eventually('the long poll is waiting', async () => (await line.request('status')).watches === 1);
      await line.close();
      await other.close();
      expect((await waiting).status).to.equal(503);
    });
  }),
);

describe('the HTTP port with TLS', () => {
  long.it('the HTTP port uses TLS when the node does, and takes the user from the certificate', async () => {
    const certificates = await TestCertificates.make();
    const http = { host: '127.0.0.1', port: 0 };
    const closed = { security: certificates.security('n1', { clientAuth: true }), http };
    const open = { security: certificates.security('n1'), http };
    const [strict, other] = await Promise.all([startNode(0, closed), startNode(0, open)]);
    const request = (target: RunningNode, name?: string) =>
      new Promise<string>((resolve, reject) => {
        const read = (file: string) => readFileSync(certificates.path(file));
        const clientCertificate = name && { cert: read(`${name}.crt`), key: read(`${name}.key`) };
        const files = { ca: read('ca.crt'), ...(clientCertificate || {}) };
        const sent = securely(
          `https://${target.httpAddress}/keys/none`,
          { ...files, agent: false },
          response => {
            response.resume();
            resolve(`${response.statusCode}`);
          },
        );
        sent.on('error', reject).end();
      });
    try {
      expect(await request(other)).to.equal('404');
      expect(await request(strict, 'app')).to.equal('404');
      expect(await request(strict)).to.equal('400');
      const plain = await sendHttp(other.httpAddress ?? '', '/livez');
      expect(plain.status).to.equal(400);
      expect(plain.text).to.equal('TLS_REQUIRED: this port requires TLS: use https://\n');
    } finally {
      await Promise.all([strict.close(), other.close()]);
      certificates.remove();
    }
  });
});
