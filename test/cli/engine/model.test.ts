import { expect } from 'chai';
import { Rng } from '../../../sim/core/rng.ts';
import { long, sampleSeeds } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { leavesOf, overlaps, passwordsOf, secretPathsOf, without } from './documents.ts';
import { expectReadersToAgree } from './readers.ts';
import { LAYERS, type Observation, Team } from './team.ts';
import { type Change, WRITERS } from './writers.ts';

/** `MODEL_SEEDS=100-199 npm test cli/engine/model` runs other seeds. */
const [FIRST_SEED = 1, LAST_SEED = FIRST_SEED] = (process.env.MODEL_SEEDS ?? '1-12').split('-').map(Number);
const CHANGES_PER_SEED = 14;
/** Fewer seeds may miss a writer by chance. */
const MIN_SEEDS_FOR_COVERAGE = 12;

/** What the seeds have exercised. Only a quiet success is checked, so a writer that always warns would go untested. */
class Coverage {
  seedCount = 0;
  hasUncovered = false;
  readonly quietWriters = new Set<string>();

  expectComplete(): void {
    const names = Object.keys(WRITERS).filter(name => name !== 'promoteOverValue');
    expect([...this.quietWriters], 'the writers with a quiet success').to.include.members(names);
    expect(this.hasUncovered, 'a promotion has uncovered the lowest layer').to.equal(true);
  }
}

/** `set` can store a key below a value. That key appears when the value is replaced, although nobody has changed it. */
function withoutFormerlyHidden(before: Observation, after: Observation): Observation {
  const visible = leavesOf(before.document);
  const hidden = [...before.stored]
    .filter(([path, text]) => !visible.has(path) && after.stored.get(path) === text)
    .map(([path]) => path);
  return { ...after, document: without(after.document, hidden) };
}

function expectUnchangedOutside(
  change: Change,
  layer: string,
  before: Observation,
  after: Observation,
): void {
  const isUnnamed = ([path]: readonly [string, unknown]) =>
    !path.endsWith('.raftline-outline') && !change.named.some(named => overlaps(named, layer + path));
  const unnamed = (members: ReadonlyMap<string, unknown>) =>
    Object.fromEntries([...members].filter(isUnnamed));
  expect(unnamed(after.stored), `the other keys of ${layer}`).to.deep.equal(unnamed(before.stored));
  expect(unnamed(leavesOf(after.document)), `the other members of ${layer}`).to.deep.equal(
    unnamed(leavesOf(before.document)),
  );
}

function expectSecretsKept(
  { released = [] }: Change,
  layer: string,
  before: Observation,
  after: Observation,
) {
  const kept = secretPathsOf(before.document).filter(
    path => !released.some(one => overlaps(one, layer + path)),
  );
  expect(secretPathsOf(after.document), `the secrets of ${layer}`).to.include.members(kept);
  // An earlier command may have warned of a key that is still unprotected.
  expect(before.unprotected, `the unprotected secrets of ${layer}`).to.include.members(after.unprotected);
}

async function runSeed(team: Team, changeCount: number, coverage: Coverage): Promise<void> {
  await team.setUp();
  const observations = new Map<string, Observation>();
  for (const layer of LAYERS) observations.set(layer, await team.observe(layer));
  const { importFile } = WRITERS;
  for (let step = 0; step < changeCount; step += 1) {
    // Each layer starts with an import, so that an exact team has outlines in its lower layers.
    const target = step < 2 ? (LAYERS[step] as string) : team.rng.pick(LAYERS);
    const write = step < 2 ? importFile : team.rng.pick([importFile, ...Object.values(WRITERS)]);
    const { rev } = await team.client.ping();
    const change = await write(team, target, observations.get(target) as Observation);
    if (change.isQuiet && (await team.client.ping()).rev > rev) coverage.quietWriters.add(write.name);
    coverage.hasUncovered ||= change.hasUncovered === true;
    for (const [layer, before] of observations) {
      const observed = await team.observe(layer);
      observations.set(layer, observed);
      for (const [login, password] of Object.entries(passwordsOf(observed.document)))
        expect(password.split('-').at(-1), `the owner of a password in ${layer}`).to.equal(login);
      if (!change.isQuiet) continue;
      const after = withoutFormerlyHidden(before, observed);
      expectUnchangedOutside(change, layer, before, after);
      expectSecretsKept(change, layer, before, after);
      if (layer === target && change.expected && before.stored.has('.raftline-outline'))
        expect(change.expected, `${layer} is ${JSON.stringify(after.document)}`).to.deep.include(
          after.document,
        );
    }
    await expectReadersToAgree(team, LAYERS);
  }
  coverage.seedCount += 1;
}

describe(
  'all readers and writers together, with layers, schemas, pins and secrets',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const coverage = new Coverage();

    after(() => {
      if (coverage.seedCount >= MIN_SEEDS_FOR_COVERAGE) coverage.expectComplete();
    });

    for (const seed of sampleSeeds(FIRST_SEED, LAST_SEED, 4))
      long.it(
        `seed ${seed}: after a success without a warning, readers agree and no secret is harmed`,
        async () => {
          const team = new Team(cluster, new Rng(seed));
          await runSeed(team, CHANGES_PER_SEED, coverage).catch(error => {
            error.stack += `\n${team.log.join('\n')}\n`;
            throw error;
          });
        },
      );
  }),
);
