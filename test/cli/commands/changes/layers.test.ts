import { expect } from 'chai';
import { createBackend } from '../../../../cli/console/backend.ts';
import type { Client } from '../../../../client/client.ts';
import { baseKeyOf, formatBase } from '../../../../config/document/base.ts';
import { logIn } from '../../../shared/features.ts';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { Repository } from '../apply/repository.ts';

describe(
  'the rollback of a layer',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const repository = new Repository(cluster);
    let client: Client;

    /** Resolves with the revision after it. */
    async function deploy(common: string, prod: string, canary = '{}'): Promise<number> {
      repository.write({ 'common.yaml': common, 'prod.yaml': prod, 'canary.yaml': canary });
      await repository.apply();
      return (await client.ping()).rev;
    }

    function useLayersIn(parent: string, commonSettings = ''): void {
      repository.write({
        'raftline.yaml': `encrypt: ['*password']
layers:
  ${parent}common/: { file: common.yaml${commonSettings} }
  ${parent}prod/: { file: prod.yaml, base: ${parent}common/ }
  ${parent}canary/: { file: canary.yaml, base: ${parent}prod/ }`,
      });
    }

    async function deployTwice(): Promise<number> {
      const rev = await deploy('db: {name: old}', 'db: {host: old}');
      await deploy('db: {name: new}', 'db: {host: new}');
      return rev;
    }

    async function passes(...args: string[]): Promise<void> {
      const { status, err } = await cluster.run('rollback', ...args, '--yes');
      expect(status, err).to.equal(0);
    }

    /** Resolves with the arguments of each rollback that the refusal names. */
    async function stops(prefix: string, rev: number): Promise<string[][]> {
      const before = await client.ping();
      const { status, err } = await cluster.run('rollback', prefix, `--rev=${rev}`, '--yes');
      expect({ status, rev: (await client.ping()).rev }, err).to.deep.equal({ status: 2, rev: before.rev });
      expect(err).to.include('would undo half of it');
      const commands = err.matchAll(/raftline rollback (\S+ --rev \d+(?: --include-encrypted)?)/g);
      return Array.from(commands, ([, args = '']) => args.split(' '));
    }

    const databaseIn = async (parent: string) => ({
      name: (await client.get(`${parent}common/db/name`)).value,
      host: (await client.get(`${parent}prod/db/host`)).value,
    });

    beforeEach(() => {
      client = cluster.client();
      useLayersIn('/shop/');
    });

    it('stops before it gives the old host the new name, and names the rollback of both layers', async () => {
      const rev = await deployTwice();
      const [both = []] = await stops('/shop/prod/', rev);
      expect(both).to.deep.equal(['/shop/', '--rev', `${rev}`]);
      await passes(...both);
      expect(await databaseIn('/shop/')).to.deep.equal({ name: 'old', host: 'old' });
    });

    slow.it('names the rollback of the layer alone', async () => {
      const [, alone = []] = await stops('/shop/prod', await deployTwice());
      await passes(...alone);
      expect(await databaseIn('/shop/')).to.deep.equal({ name: 'new', host: 'old' });
    });

    slow.it('stops for a section of a layer only if that section inherits the changed value', async () => {
      const rev = await deploy('db: {name: old}', '{db: {host: old}, cache: {size: 1}}');
      await deploy('db: {name: new}', '{db: {host: new}, cache: {size: 2}}');
      await passes('/shop/prod/cache/', `--rev=${rev}`);
      const commands = await stops('/shop/prod/db', rev);
      expect(commands.map(([prefix]) => prefix)).to.deep.equal(['/shop/', 'only:/shop/prod/db/']);
    });

    slow.it('names the bases, lowest first, if the common prefix is the whole store', async () => {
      useLayersIn('/');
      const rev = await deploy('db: {name: old}', 'db: {host: old}', 'size: 1');
      await deploy('db: {name: new}', 'db: {host: new}', 'size: 2');
      const commands = await stops('/canary/', rev);
      expect(commands.map(([prefix]) => prefix)).to.deep.equal(['/common/', '/prod/', 'only:/canary/']);
      for (const args of commands.slice(0, 2)) await passes(...args);
      await passes('/canary/', `--rev=${rev}`);
      expect(await databaseIn('/')).to.deep.equal({ name: 'old', host: 'old' });
    });

    slow.it('names a rollback that restores an inherited secret', async () => {
      useLayersIn('/shop/', `, recipients: [${repository.recipient}]`);
      const rev = await deploy(`password: ${await repository.token('old')}`, 'user: old');
      const { value } = await client.get('/shop/common/password');
      await deploy(`password: ${await repository.token('new')}`, 'user: new');
      const [both = []] = await stops('/shop/prod/', rev);
      await passes(...both);
      expect(await client.get('/shop/common/password')).to.include({ value });
    });

    slow.it('takes a secret that was only encrypted again for unchanged, with an identity', async () => {
      useLayersIn('/shop/', `, recipients: [${repository.recipient}]`);
      const rev = await deploy(`password: ${await repository.token('same')}`, 'user: old');
      await deploy(`password: ${await repository.token('same')}`, 'user: new');
      await stops('/shop/prod/', rev);
      await passes('/shop/prod/', `--rev=${rev}`, `--identity=${repository.path('own.key')}`);
    });

    slow.it('stops in the console and in the library, also in a namespace', async () => {
      const rev = await deployTwice();
      const refusals = [
        createBackend(() => client).planRollback({ path: '/shop/prod/', isPrefix: true, rev }),
        client.planRollback('/shop/prod/', rev),
        client.namespace('/shop/').planRollback('/prod/', rev),
      ].map(planning => planning.then(() => 'no refusal', String));
      for (const refusal of await Promise.all(refusals)) expect(refusal).to.include('would undo half of it');
      await (await client.planRollback('only:/shop/prod/', rev)).apply();
      expect(await databaseIn('/shop/')).to.deep.equal({ name: 'new', host: 'old' });
    });

    slow.it('does not take a section of a namespace for the base outside it', async () => {
      const rev = await deploy('a: 1', '{b: 1, common: {c: 1}}');
      await deploy('a: 1', '{b: 2, common: {c: 2}}');
      await (await client.namespace('/shop/prod/').planRollback('/', rev)).apply();
      expect(await client.get('/shop/prod/common/c')).to.include({ value: '1' });
    });

    for (const [change, common, prod] of [
      ['moves a member from the base to the layer', ['{a: 1, b: 1}', '{a: 1}'], ['{c: 1}', '{b: 1, c: 1}']],
      ['adds a member to the base', ['{a: 1}', '{a: 1, b: 1}'], ['c: 1', 'c: 2']],
      ['adds a null to the base', ['{a: 1}', '{a: 1, b: null}'], ['c: 1', 'c: 2']],
      ['changes only a type in the base', ['a: 1', 'a: "1"'], ['c: 1', 'c: 2']],
      ['changes a member that only the new layer overrides', ['a: 1', 'a: 2'], ['c: 1', '{a: 3, c: 1}']],
    ] as const)
      slow.it(`stops at a revision that ${change}`, async () => {
        const rev = await deploy(common[0], prod[0]);
        await deploy(common[1], prod[1]);
        await stops('/shop/prod/', rev);
      });

    slow.it('passes if the base has changed only in revisions of its own', async () => {
      const rev = await deploy('{a: 1, b: 1}', 'b: 1');
      await deploy('{a: 2, b: 1}', 'b: 1');
      await deploy('{a: 2, b: 1}', 'b: 2');
      await passes('/shop/prod/', `--rev=${rev}`);
    });

    slow.it('passes if the restored layer overrides the changed value', async () => {
      const rev = await deploy('{a: 1, db: {host: a}}', '{a: 5, db: none}');
      await deploy('{a: 2, db: {host: b}}', 'c: 1');
      await passes('/shop/prod/', `--rev=${rev}`);
    });

    slow.it('passes if the changed value is the old one again', async () => {
      const rev = await deployTwice();
      await client.set('/shop/common/db/name', 'old');
      await passes('/shop/prod/', `--rev=${rev}`);
    });

    slow.it('passes if the shared revision only wrote the first base key', async () => {
      const { rev } = await client.txn({
        then: ['a', 'b'].map(name => ({ op: 'set', key: `/${name}/${name}`, value: '1' })),
      });
      await client.txn({
        then: [
          { op: 'set', key: '/a/a', value: '2' },
          { op: 'set', key: baseKeyOf('/b/'), value: formatBase('/b/', '/a/') },
        ],
      });
      await client.set('/b/b', '2');
      await passes('/b/', `--rev=${rev}`);
    });

    slow.it('passes for a single key and for a base', async () => {
      const rev = await deployTwice();
      await passes('/shop/prod/db/host', `--rev=${rev}`);
      await passes('/shop/common/', `--rev=${rev}`);
      expect(await databaseIn('/shop/')).to.deep.equal({ name: 'old', host: 'old' });
    });

    slow.it('passes if the user may not read the base', async () => {
      const rev = await deployTwice();
      await logIn(cluster, { write: ['/shop/prod/'] });
      await passes('/shop/prod/', `--rev=${rev}`);
    });
  }),
);
