import { expect } from 'chai';
import { MAX_FEATURE_LEVEL } from '../../../server/state/command-levels.ts';
import { addCopy } from '../../../sim/mutants/loader.ts';
import { NEXT_VERSION_PATCHES, patchedSources } from '../../../sim/mutants/variants.ts';
import { startHostedNode } from '../../../sim/system/node.ts';
import { long } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { ADMIN, Deployment, SECRET_FILE } from './deployment.ts';
import type { Machine, Version } from './machine.ts';
import { Runbook } from './runbook.ts';

const GUIDE = 'upgrades';
const CHANGELOG = '../../CHANGELOG';
const LOGIN = { user: ADMIN.RAFTLINE_USER, password: ADMIN.RAFTLINE_PASSWORD };

long.describe(
  'the upgrade guide',
  simulated(() => {
    const site = new Deployment();
    let nextVersion: Version;

    before(async () => {
      const sources = patchedSources(NEXT_VERSION_PATCHES);
      const urlOf = addCopy({ edit: (file, text) => sources[file] ?? text });
      const load = (file: string) => import(urlOf(file));
      const [{ STAGES }, nodes, events] = await Promise.all(
        ['server/stages/stages.ts', 'sim/system/node.ts', 'server/ports/events.ts'].map(load),
      );
      events.addEventsListener(() => {}); // or it would print the warnings of each restart
      nextVersion = (simulation, _stage, options) =>
        nodes.startHostedNode(simulation, STAGES.at(-1), options);
    });

    const upgrade = (machine: Machine) => {
      machine.version = nextVersion;
    };
    const downgrade = (machine: Machine) => {
      machine.version = startHostedNode;
    };

    async function expectLevel(level: number): Promise<void> {
      await advance(2_000);
      expect(await site.status(1)).to.include({ level });
    }

    it('a rolling upgrade interrupts no application, and ends with a level that the old version refuses', () =>
      Runbook.follow([GUIDE, 'Rolling upgrade'], async () => {
        await site.setUp();
        const finish = site.startApplication('/count', LOGIN);
        await site.restartRolling(upgrade, [1, 2]);
        await expectLevel(MAX_FEATURE_LEVEL);
        await site.restartRolling(upgrade, [3]);
        await expectLevel(MAX_FEATURE_LEVEL + 1);
        await finish();
        const n3 = site.machine(3);
        await n3.stop();
        downgrade(n3);
        expect((await failureOf(n3.start())).message).to.include('use the version of raftline that wrote');
      }));

    it('a held upgrade can be rolled back without losing a write, and finished later', () =>
      Runbook.follow([GUIDE, 'Keep the option to roll back'], async steps => {
        await site.setUp();
        const n1 = site.machine(1);
        const finish = site.startApplication('/count', LOGIN);
        await n1.run(steps.next());
        await site.restartRolling(upgrade, [1]);
        await n1.run(steps.next());
        await site.restartRolling(upgrade, [2, 3]);
        await expectLevel(MAX_FEATURE_LEVEL);
        expect(await n1.run(steps.next())).to.match(/held at \d+ .* put/);
        await site.restartRolling(downgrade);

        const variable = steps.quote('RAFTLINE_HOLD_LEVEL');
        await n1.run(`export ${variable}`);
        await site.restartRolling(upgrade);
        await expectLevel(MAX_FEATURE_LEVEL);
        await n1.run(steps.next());
        await expectLevel(MAX_FEATURE_LEVEL + 1);
        await finish();
      }));

    it('the variable holds the level of a single node', async () => {
      await site.install();
      const n1 = site.machine(1);
      await n1.start(n1.serveCommand.replace(/,n2=\S+/, ''));
      await expectLevel(MAX_FEATURE_LEVEL);
      await n1.run(
        `export ${new Runbook(GUIDE, 'Keep the option to roll back').quote('RAFTLINE_HOLD_LEVEL')}`,
      );
      await site.restartRolling(upgrade, [1]);
      await expectLevel(MAX_FEATURE_LEVEL);
    });

    it('a cluster without authentication gets a secret and users without interrupting an application', () =>
      Runbook.follow([CHANGELOG, 'Upgrading from 0.1.0'], async steps => {
        const n1 = site.machine(1);
        const changeFlags = (from: string, to: string) => (machine: Machine) => {
          machine.serveCommand = machine.serveCommand.replace(from, to);
        };
        await site.install();
        site.founders.forEach(changeFlags(`--secret-file ${SECRET_FILE}`, '--insecure'));
        await site.startFounders();
        const finishAnonymous = site.startApplication('/anonymous');
        expect(await n1.run(steps.next())).to.include('--secret-file');
        await site.restartRolling(changeFlags('--insecure', steps.quote('--secret-file /')));
        await n1.run('raftline user set me --all', LOGIN.password);
        const finish = site.startApplication('/count', LOGIN);
        await finishAnonymous();

        const [accessOn, accessOff] = [steps.next(), steps.next()];
        const missedRead = () => site.machine(9).attempt(`raftline get /app/db --address ${n1.address}`);
        for (const machine of site.founders) Object.assign(machine.env, ADMIN);
        await n1.run(accessOn);
        expect((await missedRead()).err).to.include('UNAUTHENTICATED');
        await n1.run(accessOff);
        expect((await missedRead()).out).to.equal('pg\n');
        await n1.run(accessOn);
        expect((await site.status(1)).notice).to.include('can impersonate a node');
        await site.restartRolling(changeFlags(steps.quote('--insecure'), ''));
        await finish();
        expect((await site.status(1)).notice).to.equal(undefined);
      }));
  }),
);
