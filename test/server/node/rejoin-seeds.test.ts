import { expect } from 'chai';
import { Security } from '../../../server/net/security.ts';
import { Rng } from '../../../sim/core/rng.ts';
import { freePort } from '../../../tools/shared/free-ports.ts';
import { long, slow } from '../../shared/long.ts';
import { runInProcess } from '../../shared/program.ts';
import { advance, simulated, simulation } from '../../shared/simulated.ts';
import { allowWarnings } from '../../shared/warnings.ts';
import { ServedCluster, type ServeOptions } from './served-cluster.ts';

const SEEDS = 12;
/** How the empty nodes find the survivor. Each way lists the other empty nodes too. */
const FLAGS = ['--nodes', '--join with a list', '--join with one host name'] as const;

/** The last step of the runbook for quorum loss. A seed chooses the size, the survivor and the order of everything. */
describe(
  'several empty nodes rejoin a recovered node at once',
  simulated(() => {
    allowWarnings('refused');
    let cluster: ServedCluster;
    afterEach(() => cluster.close());

    for (let seed = 0; seed < SEEDS; seed += 1) {
      const flags = FLAGS[seed % FLAGS.length];
      const hasSecret = seed % 2 === 1;
      (seed < 2 ? slow : long).it(
        `seed ${seed}: ${flags}, ${hasSecret ? 'with' : 'without'} a secret`,
        async () => {
          const rng = new Rng(seed);
          const ids = rng.shuffled(['n1', 'n2', 'n3', 'n4', 'n5'].slice(0, seed < 2 ? 3 : rng.pick([3, 5])));
          const [survivor = '', ...emptied] = ids;
          cluster = new ServedCluster();
          const port = await freePort();
          const ipOf = (id: string) => `127.0.1.${id.slice(1)}`;
          for (const id of ids) cluster.node(id).address = `${ipOf(id)}:${port}`;
          const secretFile = cluster.write('secret', 's'.repeat(40));
          const serve = (id: string, options: ServeOptions) =>
            cluster.serve(id, { ...options, security: new Security(id, hasSecret ? { secretFile } : {}) });
          const nodes = cluster.members(rng.shuffled(ids));
          await Promise.all(ids.map(id => serve(id, { nodes })));
          await cluster.waitForVoters(...ids);
          await cluster.set(survivor, '/a', 'kept');
          await cluster.stop(...ids);
          const recovery = await runInProcess([
            'recover',
            '--data',
            cluster.node(survivor).directory,
            '--survivor',
            '--yes',
          ]);
          expect(recovery.status, recovery.err).to.equal(0);

          simulation().network.names.set('nodes.test', rng.shuffled(ids).map(ipOf));
          const optionsOf = (id: string): ServeOptions => {
            if (flags === '--nodes') return { nodes };
            if (flags === '--join with one host name') return { seeds: [`nodes.test:${port}`] };
            return {
              seeds: [...emptied.filter(other => other !== id), survivor].map(other =>
                cluster.address(other),
              ),
            };
          };
          await serve(survivor, { nodes });
          await Promise.all(
            emptied.map(async id => {
              cluster.node(id).wipe();
              await advance(rng.below(rng.pick([1, 20, 500])));
              await serve(id, optionsOf(id));
            }),
          );
          await cluster.waitForVoters(...ids);
          for (const id of emptied)
            expect(await cluster.request(id, { op: 'get', key: '/a' })).to.include({ value: 'kept' });
        },
      );
    }
  }),
);
