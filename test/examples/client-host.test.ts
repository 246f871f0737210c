import { copyFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Client } from '../../client/client.ts';
import { LineClient } from '../../tools/shared/line-client.ts';
import { TestCertificates } from '../shared/certificates.ts';
import { backUpAndRestore, logIn, PASSWORD } from '../shared/features.ts';
import { long } from '../shared/long.ts';
import { cheapHash } from '../shared/passwords.ts';
import { TestCluster } from '../shared/test-cluster.ts';
import { buildProgram, LANGUAGES } from './clients/programs.ts';
import { RunningProgram } from './clients/running-program.ts';

const REFUSED = { code: 'UNAUTHENTICATED', definite: true };

for (const language of LANGUAGES)
  long.describe(`an application with the client for ${language}`, function () {
    this.timeout(240_000).slow(20_000);
    const running: RunningProgram[] = [];
    let directory: string;
    let program: string[];

    before(function () {
      directory = mkdtempSync(join(tmpdir(), 'raftline-client-host-'));
      program = buildProgram(this, language, 'host', directory);
    });
    afterEach(() => Promise.all(running.splice(0).map(app => app.kill())));
    after(() => rmSync(directory, { recursive: true, force: true }));
    const cluster = TestCluster.forEachTest();

    function start(env: object = {}): RunningProgram {
      const app = new RunningProgram(program, { ADDRESSES: cluster.addresses.join(), ...env }, directory);
      running.push(app);
      return app;
    }

    describe('with a password', () => {
      let root: Client;
      let app: RunningProgram;
      const setPassword = (password: string) =>
        root.request('set-user', { user: 'app', hash: cheapHash(password), roles: ['app'] });

      beforeEach(async () => {
        await cluster.bootstrap({ nodes: 1 });
        root = await logIn(cluster, { read: ['/'], write: ['/'] });
        app = start({ DB_USER: 'app', DB_PASSWORD: PASSWORD });
      });

      it(`no call of ${language} fails when its user is set again with the same password`, async () => {
        expect(await app.ask('add')).to.equal(1);
        await setPassword(PASSWORD);
        expect(await app.ask('add')).to.equal(2);
        await setPassword(PASSWORD);
        expect(await app.ask('get')).to.equal('2');
      });

      it(`a watch of ${language} goes on when its user is set again, before or after it has opened its stream`, async () => {
        expect(await app.ask('update')).to.deep.equal(['entries']);
        for (const value of ['1', '2']) {
          await setPassword(PASSWORD);
          await root.set('/count', value);
          expect(await app.ask('update')).to.deep.equal(['events', value]);
        }
      });

      it(`the calls of ${language} fail with a wrong password, and the first one after the repair is served`, async () => {
        await setPassword('another');
        expect(await app.ask('add')).to.deep.equal(REFUSED);
        expect(await app.ask('add')).to.deep.equal(REFUSED);
        await setPassword(PASSWORD);
        expect(await app.ask('add')).to.equal(1);
      });

      const allow = (prefix: string) => root.request('set-role', { role: 'app', write: [prefix] });
      for (const [mistake, make, repair] of [
        ['a wrong role', () => allow('/other/'), () => allow('/')],
        ['a rejected password', () => setPassword('another'), () => setPassword(PASSWORD)],
      ] as const)
        it(`a watch of ${language} outlasts ${mistake}, and warns when that starts and ends`, async () => {
          expect(await app.ask('update')).to.deep.equal(['entries']);
          await make();
          const update = app.ask('update');
          await app.waitUntil('it is denied', () => app.errors.includes('is denied'));
          await root.set('/count', '1');
          await repair();
          expect(await update).to.deep.equal(['events', '1']);
          await app.waitUntil('it is allowed again', () => app.errors.includes('allowed again'));
          expect(app.errors.match(/is denied|allowed again/g)).to.have.length(2);
        });

      it(`a watch of ${language} fails if it is denied at its start`, async () => {
        await allow('/other/');
        expect(await start({ DB_USER: 'app', DB_PASSWORD: PASSWORD }).ask('update')).to.include({
          code: 'DENIED',
        });
      });

      it(`the calls of ${language} fail once their password is retired, and its watch after the grace period`, async () => {
        const app = start({ DB_USER: 'app', DB_PASSWORD: PASSWORD, IMPATIENT: '1' });
        expect(await app.ask('add')).to.equal(1);
        expect(await app.ask('update')).to.deep.equal(['entries', '1']);
        await setPassword('another');
        for (const command of ['add', 'get', 'update'])
          expect(await app.ask(command), command).to.deep.equal(REFUSED);
        expect(await root.get('/count')).to.include({ value: '1' });
      });

      it(`the first call of ${language} is served after its user was removed and created again`, async () => {
        expect(await app.ask('add')).to.equal(1);
        await root.request('remove-user', { user: 'app' });
        expect(await app.ask('add')).to.deep.equal(REFUSED);
        await setPassword(PASSWORD);
        expect(await app.ask('add')).to.equal(2);
      });
    });

    it(`${language} still connects after it has deleted its key file, changed its directory and dropped root`, async () => {
      const certificates = await TestCertificates.make();
      try {
        const env = { CA: 'ca.crt', CERT: 'app.crt', KEY: 'app.key' };
        for (const file of Object.values(env)) copyFileSync(certificates.path(file), join(directory, file));
        cluster.connect = address => certificates.connect(address, 'admin');
        await cluster.bootstrap({ nodes: 1, security: certificates.security('n1', { clientAuth: true }) });
        const app = start(env);
        await app.ask('close');
        rmSync(join(directory, env.KEY));
        await app.ask('leave_directory_and_root');
        expect(await app.ask('add')).to.equal(1);
        expect(await app.ask('update')).to.deep.equal(['entries', '1']);
        if (language === 'Python') expect(await app.ask('child add')).to.equal(2);
      } finally {
        cluster.connect = LineClient.connect;
        certificates.remove();
      }
    });

    describe('with a node that speaks only TLS', () => {
      let certificates: TestCertificates;

      before(async () => {
        certificates = await TestCertificates.make();
      });
      beforeEach(async () => {
        cluster.connect = address => certificates.connect(address, 'admin');
        await cluster.bootstrap({ nodes: 1, security: certificates.security('n1', { clientAuth: true }) });
      });
      after(() => {
        cluster.connect = LineClient.connect;
        certificates.remove();
      });
      const identity = () => ({ CERT: certificates.path('app.crt'), KEY: certificates.path('app.key') });

      it(`a certificate without a CA makes ${language} speak TLS, and trust the system's authorities`, async () => {
        const app = start({ ...identity(), SSL_CERT_FILE: certificates.path('ca.crt') });
        expect(await app.ask('add')).to.equal(1);
      });

      it(`a watch of ${language} ends at once when its certificate is rejected`, async () => {
        const request = (message: object) => cluster.request('n1', message as { op: string });
        for (const user of ['admin', 'app']) await request({ op: 'set-user', user, all: true });
        await request({ op: 'access', on: true });
        const app = start({ ...identity(), CA: certificates.path('ca.crt') });
        expect(await app.ask('update')).to.deep.equal(['entries']);
        await request({ op: 'remove-user', user: 'app' });
        expect(await app.ask('update')).to.deep.equal(REFUSED);
        expect(app.errors).to.not.include('keeps trying');
      });
    });

    if (language !== 'Python') return;

    describe('with several processes', () => {
      let app: RunningProgram;

      beforeEach(async () => {
        await cluster.bootstrap({ nodes: 1 });
        app = start();
      });

      it('a restore is reported to a Python process that has talked to the old cluster, and not to its new children', async () => {
        expect(await app.ask('add')).to.equal(1);
        await backUpAndRestore(cluster);
        expect(await app.ask('child add')).to.equal(2);
        expect(await app.ask('child get')).to.equal('2');
        expect(await app.ask('get')).to.deep.equal({ code: 'CLUSTER_MISMATCH', definite: true });
        expect(await app.ask('add')).to.equal(3);
      });

      it('a watch that a Python child inherits yields all entries again after a restore', async () => {
        expect(await app.ask('add')).to.equal(1);
        expect(await app.ask('update')).to.deep.equal(['entries', '1']);
        // The new cluster has the next revision of the watch too, so only its identity tells the two apart.
        await cluster.stop('n1');
        cluster.node('n1').wipe();
        await cluster.node('n1').start();
        const admin = cluster.client();
        for (const value of ['7', '8', '9']) await admin.set('/count', value);
        expect(await app.ask('child update')).to.deep.equal(['entries', '9']);
      });

      it('the CONFLICT of a worker of multiprocessing.Pool reaches its parent', async () => {
        const conflict = { text: 'CONFLICT', code: 'CONFLICT', definite: true, retry: false };
        expect(await app.ask('pool')).to.deep.equal(conflict);
      });

      it('an unused Python client can be pickled', async () => {
        expect(await app.ask('pickled')).to.equal(1);
      });
    });
  });
