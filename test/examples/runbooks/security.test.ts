import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import { addEventsListener } from '../../../server/ports/events.ts';
import { eventually } from '../../shared/cluster.ts';
import { full, long } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { Deployment, SECRET_FILE } from './deployment.ts';
import { NODES, Runbook, readProjectFile } from './runbook.ts';
import { ScheduledBackups } from './scheduled-backups.ts';

const GUIDE = 'security';
const IDS = ['n1', 'n2', 'n3'];

/** Changes the credential files, and waits until every node has logged the reload. */
async function reloadAfter(change: () => void): Promise<void> {
  const reloaded = new Set<string | undefined>();
  const removeListener = addEventsListener(
    ({ event, node }) => event === 'credentials' && reloaded.add(node),
  );
  change();
  await eventually('every node has reloaded its files', () => IDS.every(id => reloaded.has(id))).finally(
    removeListener,
  );
}

long.describe(
  'the security guide',
  simulated(() => {
    const site = new Deployment();

    it('an application gets a user with the permissions of its role, and later a new password', async () => {
      const [n1, application] = [site.machine(1), site.machine(9)];
      await site.install();
      await site.startFounders();
      await Runbook.follow([GUIDE, 'Users and roles (RBAC)'], async steps => {
        await site.enableAccessControl(steps);
        n1.write('password', 'first\n');
        for (const _ of ['export', 'role']) await n1.run(steps.next());
        await n1.run(steps.next(), 'first');
        expect(await n1.run(steps.next())).to.include('web-server');
        expect(await n1.run(steps.next())).to.include('/locks/web/');
        await n1.run(steps.next());
      });
      application.env = {
        RAFTLINE_ADDRESS: n1.address,
        RAFTLINE_USER: 'web-server',
        RAFTLINE_PASSWORD_FILE: 'password',
      };
      expect((await application.attempt('raftline set /app/db mysql')).err).to.include('DENIED');
      await Runbook.follow([GUIDE, 'Change a password'], async steps => {
        await n1.run(steps.next({ NAME: 'web-server' }), 'second');
        expect((await application.attempt('raftline get /app/db')).err).to.include('UNAUTHENTICATED');
        n1.write('password', 'third\n');
        await n1.run(steps.next({ NAME: 'web-server', FILE: 'password' }));
        await application.run('raftline set /app/web/port 80');
      });
    });

    it('a lost administrator password is reset with the restart of one node', () =>
      Runbook.follow([GUIDE, 'Reset a lost administrator password'], async steps => {
        await site.setUp();
        await site.machine(2).run(steps.next(), 'new');
        for (const machine of site.founders) machine.env.RAFTLINE_PASSWORD = 'new';
        await site.restartRolling(() => {}, [2]);
        await site.expectCluster([1, 2, 3]);
      }));

    it('a node that restarts during any step of a secret’s rotation is accepted', () =>
      Runbook.follow([GUIDE, 'Rotate the secret'], async () => {
        await site.setUp();
        const n1 = site.machine(1);
        await n1.run(new Runbook(GUIDE, 'Shared secret').next());
        const [old, next] = [n1.read(SECRET_FILE), n1.read('secret')];
        for (const content of [old + next, next + old, next])
          await reloadAfter(() => site.distribute(SECRET_FILE, content)).then(() =>
            site.restartRolling(() => {}, [1]),
          );
        await site.expectCluster([1, 2, 3]);
      }));
  }),
);

// On real time, since TLS cannot be simulated.
long.describe('the TLS steps of the security guide', function () {
  this.timeout(120_000);
  const site = new Deployment();
  const tlsFlags = (id: string) =>
    `--tls-cert /etc/raftline/${id}.crt --tls-key /etc/raftline/${id}.key --tls-ca /etc/raftline/ca.crt`;

  function copyCertificates(directory: string, names: readonly string[]): void {
    for (const file of names.flatMap(name => [`${name}.crt`, `${name}.key`]))
      site.distribute(`/etc/raftline/${file}`, readFileSync(`${directory}/${file}`, 'utf8'));
  }

  /** Runs the first command of the guide, and copies the files to the machines. */
  async function createCertificates(steps = new Runbook(GUIDE, 'TLS certificates')): Promise<void> {
    await site.machine(1).run(steps.next());
    copyCertificates('certs', IDS);
    site.distribute('/etc/raftline/ca.crt', readFileSync('certs/ca.crt', 'utf8'));
  }

  it('the example configuration takes certificates, which can be rotated with their CA', async () => {
    const n1 = site.machine(1);
    await site.install();
    await Runbook.follow([GUIDE, 'TLS certificates'], async steps => {
      await createCertificates(steps);
      const config = readProjectFile('examples/deploy/raftline.conf').replace(/^# tls-/gm, 'tls-');
      for (const [index, machine] of site.founders.entries()) {
        machine.write('/etc/raftline/raftline.conf', config.replace(/n1(?!=)/g, `n${index + 1}`));
        machine.serveCommand = 'raftline serve --config /etc/raftline/raftline.conf';
        machine.env.RAFTLINE_TLS_CA = '/etc/raftline/ca.crt';
      }
      await site.startFounders();
      await n1.run(steps.next());
      expect(await n1.run(steps.next())).to.equal('pg\n');
      expect(await n1.run(steps.next(), '{"op":"get","key":"/app/db"}\nquit\n')).to.include('"pg"');
      expect(await n1.run(steps.next())).to.include('pong');
    });
    await Runbook.follow([GUIDE, 'Renew the certificates'], async steps => {
      await n1.run(steps.next());
      await reloadAfter(() => copyCertificates('certs', IDS));
    });
    await Runbook.follow([GUIDE, 'Rotate the CA'], async steps => {
      await n1.run(steps.next({ '…': NODES }));
      const [oldCa = '', newCa = ''] = ['certs', 'new-certs'].map(name =>
        readFileSync(`${name}/ca.crt`, 'utf8'),
      );
      for (const machine of site.founders) machine.env.RAFTLINE_TLS_CA = '/etc/raftline/ca.crt';
      await reloadAfter(() => site.distribute('/etc/raftline/ca.crt', oldCa + newCa));
      await reloadAfter(() => copyCertificates('new-certs', IDS));
      await reloadAfter(() => site.distribute('/etc/raftline/ca.crt', newCa));
      await site.restartRolling(() => {}, [3]);
      await site.expectCluster([1, 2, 3]);
    });
  });

  /** Starts a cluster with these flags, and performs the two rolling restarts of a row of the guide. */
  function migrateToTls(
    row: string,
    initialFlags: string,
    whileOptional: () => Promise<void>,
  ): Promise<void> {
    return Runbook.follow([GUIDE, 'Securing a running cluster', row], async steps => {
      await site.install();
      const base = site.founders.map(({ serveCommand }) => serveCommand.replace(/--secret-file \S+/, ''));
      for (const [index, machine] of site.founders.entries())
        machine.serveCommand = `${base[index]} ${initialFlags}`;
      await site.startFounders();
      await createCertificates();
      const restartWith = (flags: string) =>
        site.restartRolling((machine, id) => {
          machine.serveCommand = `${base[IDS.indexOf(id)]} ${flags.replace('--tls-…', tlsFlags(id))}`;
        });
      await restartWith(steps.quote('--', { F: SECRET_FILE }));
      for (const machine of site.founders) machine.env.RAFTLINE_TLS_CA = '/etc/raftline/ca.crt';
      await whileOptional();
      await restartWith(steps.quote('--tls-…'));
      await site.expectCluster([1, 2, 3]);
    });
  }

  full.it('a cluster without authentication moves to TLS', () =>
    migrateToTls('nothing | TLS', '--insecure', () => site.expectCluster([1, 2, 3])),
  );

  it('a cluster with a secret moves to TLS and then mTLS, and its scheduled backups follow', async () => {
    const n1 = site.machine(1);
    await migrateToTls('secret | TLS', `--secret-file ${SECRET_FILE}`, () => site.enableAccessControl());
    await Runbook.follow(['backup-and-restore', 'Scheduled backups'], async backupSteps => {
      const cron = new ScheduledBackups(n1);
      await cron.install(backupSteps);
      cron.add(backupSteps.next());
      await cron.run();

      await Runbook.follow([GUIDE, 'Mutual TLS (mTLS)'], async steps => {
        await n1.run(steps.next());
        await n1.run('raftline role set web --read /app/');
        await n1.run(steps.next());
        for (const machine of site.founders)
          Object.assign(machine.env, {
            RAFTLINE_TLS_CERT: 'certs/admin.crt',
            RAFTLINE_TLS_KEY: 'certs/admin.key',
          });
        const flag = steps.quote('--tls-client-auth');
        await site.restartRolling(machine => {
          machine.serveCommand += ` ${flag}`;
        });
        const application = site.machine(4);
        application.env = { RAFTLINE_ADDRESS: n1.address, RAFTLINE_TLS_CA: 'certs/ca.crt' };
        expect(
          await application.run('raftline get /app/db --tls-cert certs/app.crt --tls-key certs/app.key'),
        ).to.equal('pg\n');
      });

      await n1.run(backupSteps.next());
      copyCertificates('certs', ['nightly']);
      for (const _ of ['certificate', 'key']) cron.add(backupSteps.next());
      await cron.run();
    });
  });
});
