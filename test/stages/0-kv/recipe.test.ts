import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { PROJECT_ROOT } from '../../../lab/exercises/exercise.ts';
import { tsconfigFor } from '../../../lab/exercises/workspace.ts';
import { CLUSTER_STAGES, serverDirectoryOf, serverOf } from '../../../lab/servers/programs.ts';
import { OPERATIONS } from '../../../src/kv/operations.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, sample } from '../../shared/long.ts';
import { skip } from '../../shared/skip.ts';
import { SmallServers } from '../../shared/small-servers.ts';

const COPY = join(PROJECT_ROOT, '.raftline', `recipe-${process.pid}`);
const TABLE = 'src/kv/operations.ts';
const SCHEMA = 'stages/3-protobuf/peers.proto';
const FIRST_STAGE_WITH_LOG = 4;
const FIRST_STAGE_WITH_READ_INDEX = 5;

const recipe = readFileSync(join(PROJECT_ROOT, 'docs/guides/adding-an-operation.md'), 'utf8');
const blockOf = (language: string) => recipe.split(`\`\`\`${language}\n`)[1]?.split('```')[0] ?? '';
const [APPEND = {}, LENGTH = {}] =
  blockOf('sh')
    .match(/\{.*?\}/g)
    ?.map(json => JSON.parse(json)) ?? [];

const REJECTING_IMPORT = "import { rejectRequest } from '../wire/errors.ts';\n";
const REJECTING_WRITE =
  "refuse: operation({ kind: 'write', run: () => rejectRequest('CONFLICT', 'refused') }),";
/** Writes that store a field whose name means something else in `set`. */
const REUSED_NAMES = { prev: 'value', timeout: 'integer(1)', forward: 'value' };
const STORING_WRITES = Object.entries(REUSED_NAMES).map(
  ([name, type]) => `'store-${name}': operation({
    kind: 'write',
    required: { key, ${name}: ${type} },
    run(keys, request) {
      const entry = keys.put(request.key, String(request.${name}));
      keys.commit();
      return setReply(entry, undefined);
    },
  }),`,
);

/** Writes a file of the project to the copy, with code added after a line. */
function insert(file: string, line: string, code: string, imports = ''): void {
  const source = imports + readFileSync(join(PROJECT_ROOT, file), 'utf8');
  expect(source).to.include(line);
  const text = source.replace(line, () => `${line}\n${code}`);
  writeFileSync(join(COPY, file), text);
}

const serverIn = (stage: number, directory: string) =>
  join(directory, 'stages', serverDirectoryOf(stage), 'server.ts');

long.describe('the recipe for adding an operation, followed in a copy', function () {
  this.timeout(120_000);

  before(function () {
    if ('append' in OPERATIONS) skip(this, 'this clone has already followed the recipe');
    for (const path of ['src', 'stages', 'package.json'])
      cpSync(join(PROJECT_ROOT, path), join(COPY, path), { recursive: true });
    insert(
      TABLE,
      'export const OPERATIONS = {',
      blockOf('ts') + REJECTING_WRITE + STORING_WRITES.join(''),
      REJECTING_IMPORT,
    );
  });
  beforeEach(() => insert(SCHEMA, 'message Write {', blockOf('proto')));
  after(() => rmSync(COPY, { recursive: true, force: true }));

  it('all small servers still compile', () => {
    const servers = [0, ...CLUSTER_STAGES].map(stage => serverIn(stage, '.'));
    writeFileSync(join(COPY, 'tsconfig.json'), tsconfigFor(...servers));
    const compiler = join(PROJECT_ROOT, 'node_modules', 'typescript', 'bin', 'tsc');
    const { status, stdout } = spawnSync(process.execPath, [compiler, '-p', COPY], { encoding: 'utf8' });
    expect({ status, stdout }).to.deep.equal({ status: 0, stdout: '' });
  });

  it('stage 0 answers the new write and the new read', async () => {
    const server = spawn(process.execPath, [serverIn(0, COPY), '0']);
    const closed = once(server, 'close');
    try {
      const address = String(await once(server.stdout, 'data'))
        .replace('listening on', '')
        .trim();
      expect(await LineClient.request(address, APPEND)).to.include({ ok: true });
      expect(await LineClient.request(address, LENGTH)).to.include({ length: APPEND.suffix.length });
    } finally {
      server.kill();
      await closed;
    }
  });

  for (const stage of sample(CLUSTER_STAGES, 3)) {
    describe(`stage ${stage}`, () => {
      const start = SmallServers.forEachTest(stage);
      const server = serverIn(stage, COPY);
      const hasLog = stage >= FIRST_STAGE_WITH_LOG;

      it(`the new write reaches every node${hasLog ? ', and outlasts a restart of all' : ''}`, async () => {
        const cluster = await start(3, { server });
        const nodes = cluster.founders;
        // Without a log, a follower misses the writes from before it was connected.
        await cluster.setEverywhere(APPEND.key, 'x');
        expect(await cluster.succeed(APPEND)).to.include({ ok: true });
        const value = `x${APPEND.suffix}`;
        for (const id of nodes) await cluster.waitForValue(id, APPEND.key, value);
        if (hasLog) {
          await Promise.all(nodes.map(id => cluster.kill(id)));
          await Promise.all(nodes.map(id => cluster.start(id)));
        }
        for (const id of nodes) {
          if (stage < FIRST_STAGE_WITH_READ_INDEX) await cluster.waitForValue(id, APPEND.key, value);
          expect(await cluster.succeed(LENGTH, [id]), id).to.include({ length: value.length });
        }
      });

      if (stage === FIRST_STAGE_WITH_LOG) {
        it('a write that its effect rejects gets that error, and stops no node', async () => {
          const cluster = await start(1, { server });
          const { error } = await cluster.request('n1', { op: 'refuse' });
          expect(error).to.include({ code: 'CONFLICT', message: 'refused' });
          await cluster.kill('n1');
          await cluster.start('n1');
          expect(await cluster.succeed(APPEND)).to.include({ ok: true });
        });

        it('a node whose code lacks a write in its log stops, and names the write', async () => {
          const options = { server };
          const cluster = await start(1, options);
          await cluster.succeed(APPEND);
          await cluster.kill('n1');
          options.server = serverOf(stage);
          await cluster.start('n1').catch(() => {}); // it may stop before or after it listens
          await eventually('n1 has stopped', () => cluster.output.includes('n1 exited with status 1'));
          expect(cluster.output.join()).to.include('cannot apply "append"');
        });
      }

      if (stage === 3) {
        it('a write whose field the schema lacks, or has with another type, is rejected and not applied', async () => {
          for (const field of ['', 'optional uint64 suffix = 5;']) {
            insert(SCHEMA, 'message Write {', field);
            const cluster = await start(1, { server });
            const { error } = await cluster.request('n1', APPEND);
            expect(error?.message).to.include('"suffix"').and.include(SCHEMA);
            expect(await cluster.localValue('n1', APPEND.key)).to.equal(null);
          }
        });

        it('a field of a new write needs the schema, even if only the leader needs that name in `set`', async () => {
          insert(SCHEMA, 'message Write {', '');
          const cluster = await start(1, { server });
          for (const [name, value] of Object.entries({ prev: 'a', timeout: 5, forward: 'b' })) {
            const { error } = await cluster.request('n1', { op: `store-${name}`, key: '/a', [name]: value });
            expect(error?.message, name).to.include(`"${name}"`).and.include(SCHEMA);
          }
          const set = { op: 'set', key: '/a', value: 'x', prev: true, timeout: 5_000, forward: false };
          expect(await cluster.request('n1', { ...set, if: { absent: true } })).to.include({ ok: true });
        });

        it('a `prev` that the schema declares reaches the followers', async () => {
          insert(SCHEMA, 'message Write {', 'optional string prev = 5;');
          const cluster = await start(2, { server });
          await cluster.setEverywhere('/a', 'x');
          await cluster.succeed({ op: 'store-prev', key: '/a', prev: 'y' });
          await cluster.waitForValue('n2', '/a', 'y');
        });
      }
    });
  }
});
