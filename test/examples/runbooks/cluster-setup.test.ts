import { expect } from 'chai';
import { parse } from 'yaml';
import { long } from '../../shared/long.ts';
import { advance, simulated, simulation } from '../../shared/simulated.ts';
import { ADMIN, Deployment, SECRET_FILE, withoutNodes } from './deployment.ts';
import { NODES, Runbook, readProjectFile } from './runbook.ts';

const GUIDE = 'cluster-setup';
const SECRET = 'the secret that all nodes share';

long.describe(
  'the cluster setup guide',
  simulated(() => {
    const site = new Deployment();

    it('nodes that start in any order form a cluster, which serves other machines once it has users', () =>
      Runbook.follow([GUIDE, 'Bootstrap a cluster'], async steps => {
        await site.install(steps);
        for (const number of [3, 1, 2]) await site.machine(number).start();
        await site.waitForVoters(1, 2, 3);
        expect(await site.machine(2).run(steps.next())).to.include('All is well');
        const remote = site.machine(4);
        await remote.run(steps.quote('export'));
        expect((await remote.attempt('raftline set /app/db pg')).err).to.include('UNAUTHENTICATED');
        await site.enableAccessControl();
        await remote.run('raftline set /app/db pg');
      }));

    it('a forced bootstrap does without a node, which takes its place later', () =>
      Runbook.follow([GUIDE, 'Bootstrap with a node missing'], async steps => {
        const [n1, n2, n3] = site.founders;
        await site.install();
        for (const machine of [n1, n2]) await machine.start();
        await n1.run(steps.next());
        await n2.run('raftline set /app/db pg');
        await n3.start();
        await site.expectCluster([1, 2, 3]);
      }));

    it('nodes without --nodes form a cluster with init, or through discovery', () =>
      Runbook.follow([GUIDE, 'Other bootstrap methods'], async steps => {
        await site.install();
        for (const machine of site.founders) await machine.start(withoutNodes(machine.serveCommand));
        await site.machine(2).run(steps.next({ '…': NODES }));
        await site.waitForVoters(1, 2, 3);

        const registry = site.machine(4);
        await registry.start(
          withoutNodes(registry.serveCommand, `--nodes n4=${registry.address} --insecure`),
        );
        const target = { ADDRESS: registry.address, TOKEN: 'orders' };
        const flags = steps.quote('--discovery', target);
        for (const machine of site.founders) await machine.wipe();
        for (const machine of site.founders) await machine.start(`${machine.serveCommand} ${flags}`);
        await site.waitForVoters(1, 2, 3);
        expect(await registry.run(steps.next(target))).to.include('n2\t10.0.0.2:7001\tfounder\tup');
        await site.stop(1, 2, 3);
      }));

    it('a node joins while listening on all interfaces, and members can be changed by hand', () =>
      Runbook.follow([GUIDE, 'Membership changes'], async steps => {
        await site.setUp();
        const [n1, n4] = [site.machine(1), site.machine(4)];
        const addressOfN4 = async () =>
          (await site.status(2)).members?.find(({ id }) => id === 'n4')?.address;
        await n1.stop();
        await n4.start(steps.next());
        await advance(1_000); // it waits for the member
        await n1.start();
        await site.expectCluster([1, 2, 3, 4]);
        expect(await addressOfN4()).to.equal(n4.address);

        simulation().network.names.set('n4.example', [n4.ip]);
        await n4.stop();
        await n4.start(
          `${n4.serveCommand} ${steps.quote('--advertise', { HOST: 'n4.example', PORT: '7001' })}`,
        );
        await advance(1_000);
        expect(await addressOfN4()).to.equal('n4.example:7001');

        await n1.run('raftline remove-node n4');
        await n4.wipe();
        await n4.start(n4.serveCommand.replace(/ --join .*/, ''));
        for (const _ of ['add-learner', 'change-membership', 'remove-node']) await n1.run(steps.next());
        expect(await n1.run(steps.next())).to.match(/^n1\t.*\nn2\t.*\nn4\t.*\tvoter.*\n$/);
        await n1.run(steps.next());
        await site.expectCluster([1, 2, 4]);
      }));
  }),
);

long.describe(
  'the deployment examples',
  simulated(() => {
    const site = new Deployment();

    /** Runs the commands with which the comment of a file sets up the cluster, in the first container. */
    async function runHeaderOf(file: string): Promise<void> {
      const [setup = ''] = file.split('# To add nodes');
      const commands = [...setup.matchAll(/^#.* exec .* (raftline .*)$/gm)].map(
        ([, command = '']) => command,
      );
      expect(commands).to.have.length(3);
      for (const command of commands) await site.machine(1).run(command, ADMIN.RAFTLINE_PASSWORD);
      for (const machine of site.founders) Object.assign(machine.env, { ...ADMIN, RAFTLINE_USER: 'admin' });
    }

    /** The variables that the image or the unit sets. */
    const variablesOf = (file: string) =>
      Object.fromEntries(
        [...readProjectFile(file).matchAll(/^(?:ENV |Environment=)(\w+)=(\S+)$/gm)].map(([, name, value]) => [
          name,
          value,
        ]),
      );
    const imageEnv = () => variablesOf('examples/deploy/Dockerfile');

    it('the systemd unit and its config file form a cluster, which a further node joins', async () => {
      const [, command = ''] =
        /^ExecStart=\S+ (.*)$/m.exec(readProjectFile('examples/deploy/raftline.service')) ?? [];
      const config = readProjectFile('examples/deploy/raftline.conf');
      site.distribute(SECRET_FILE, SECRET);
      for (const number of [1, 2, 3, 4]) {
        const text = number < 4 ? config : config.replace(/^nodes = .*/m, '').replace('# join', 'join');
        site.machine(number).write('/etc/raftline/raftline.conf', text.replace('id = n1', `id = n${number}`));
        site.machine(number).serveCommand = command;
        Object.assign(site.machine(number).env, variablesOf('examples/deploy/raftline.service'));
      }
      await site.startFounders();
      await site.machine(4).start();
      await site.expectCluster([1, 2, 3, 4]);
    });

    it('the Compose file forms a cluster, which can be restored into new volumes', async () => {
      const file = readProjectFile('examples/deploy/compose.yaml');
      const { services } = parse(file, { merge: true });
      site.distribute('/run/secrets/secret', SECRET);
      for (const [index, machine] of site.founders.entries()) {
        simulation().network.names.set(`n${index + 1}`, [machine.ip]);
        machine.env = { ...imageEnv(), ...services[`n${index + 1}`].environment };
        machine.serveCommand = 'raftline serve';
      }
      await site.startFounders();
      await runHeaderOf(file);
      await site.machine(1).run(services.n1.healthcheck.test.slice(1).join(' '));
      await site.machine(1).run(new Runbook('backup-and-restore', 'Take a backup').next());
      const steps = new Runbook('backup-and-restore', 'In Compose or Kubernetes');
      await site.machine(1).run(steps.next());
      const compose = 'docker compose --file examples/deploy/compose.yaml';
      expect(steps.next()).to.equal(`${compose} down --volumes`);
      const restore = steps.next().replace(`${compose} run --rm -T n1 `, 'raftline ');
      for (const machine of site.founders) await machine.wipe('/data');
      for (const machine of site.founders) {
        await machine.run(restore.replace('--id n1', `--id ${machine.env.RAFTLINE_ID}`));
        await machine.start();
      }
      await site.expectCluster([1, 2, 3]);
      expect(steps.next()).to.equal(`${compose} up --detach`);
      await site.machine(1).run(steps.next().replace(`${compose} exec n1 `, ''));
    });

    it('the StatefulSet forms a cluster, which a pod with a new volume rejoins', async () => {
      const file = readProjectFile('examples/deploy/kubernetes.yaml');
      const { spec } = parse(file.split('\n---\n').at(-1) ?? '');
      const variables: { name: string; value?: string }[] = spec.template.spec.containers[0].env;
      site.distribute(SECRET_FILE, SECRET);
      for (const [index, machine] of site.founders.entries()) {
        const pod = `raftline-${index}`;
        simulation().network.names.set(`${pod}.${spec.serviceName}`, [machine.ip]);
        machine.env = {
          ...imageEnv(),
          ...Object.fromEntries(variables.map(({ name, value = pod }) => [name, value])),
        };
        machine.serveCommand = 'raftline serve';
      }
      await site.startFounders();
      await runHeaderOf(file);
      await site.machine(3).wipe('/data');
      await site.machine(1).run('raftline remove-node raftline-2');
      await site.machine(3).start();
      await site.expectCluster([1, 2, 3]);
    });
  }),
);
