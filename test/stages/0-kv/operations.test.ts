import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { buildSync } from 'esbuild';
import { CLUSTER_STAGES, serverDirectoryOf } from '../../../lab/servers/programs.ts';
import { operation } from '../../../src/kv/declaration.ts';
import { Keyspace } from '../../../src/kv/keyspace.ts';
import { OPERATIONS } from '../../../src/kv/operations.ts';
import type { Op } from '../../../src/wire/op-traits.ts';
import { OPS, type OpName, opsOfStage } from '../../../src/wire/ops.ts';
import { checkRequest } from '../../../src/wire/request.ts';
import { validate } from '../../../stages/0-kv/request.ts';
import { execute } from '../../../stages/0-kv/server.ts';
import { slow } from '../../shared/long.ts';

const ROOT = join(import.meta.dirname, '../../../');
const SHARED_OPS = opsOfStage(0).filter((op): op is OpName & keyof typeof OPERATIONS => op in OPERATIONS);
const KINDS: Readonly<Record<string, string>> = { change: 'write', read: 'read' };
const VALUES = [
  '',
  '/k',
  'stale',
  '\ud800',
  'x'.repeat(1_025),
  -1,
  0,
  1,
  1.5,
  10_001,
  true,
  null,
  [],
  {},
  { mod: 1 },
];

function accepts(check: () => unknown): boolean {
  try {
    check();
    return true;
  } catch {
    return false;
  }
}

describe('the operations that the small servers share with production', () => {
  it('they include those on keys', () => {
    expect(SHARED_OPS).to.include.members(['get', 'set', 'remove', 'list']);
  });

  for (const op of SHARED_OPS) {
    it(`${op} has the same kind and required fields, and each field accepts the same values`, () => {
      const row: Op = OPS[op];
      const { kind, required = {}, optional } = OPERATIONS[op];
      expect({ kind, required: Object.keys(required) }).to.deep.equal({
        kind: KINDS[row.kind] ?? 'local',
        required: Object.keys(row.required ?? {}),
      });
      for (const name of new Set(Object.keys({ ...required, ...optional, ...row.optional }))) {
        for (const value of VALUES) {
          const request = { ...JSON.parse(row.example), [name]: value };
          expect(
            accepts(() => validate(request)),
            `the small server accepts ${JSON.stringify(request)}`,
          ).to.equal(accepts(() => checkRequest({ ...request }, 0)));
        }
      }
    });
  }

  it("help has production's examples", () => {
    const examples = [OPS.set, OPS.get, OPS.list, OPS.remove].map(({ example }) => JSON.parse(example));
    expect(execute(new Keyspace(), { op: 'help' }))
      .to.have.property('examples')
      .that.deep.includes.members(examples);
  });
});

describe('the declaration of an operation', () => {
  it('an operation without a kind neither compiles nor loads', () => {
    // @ts-expect-error: `kind` is required
    expect(() => operation({ run: () => ({ ok: true, rev: 0 }) })).to.throw('needs a kind');
  });
});

// Only a write can change the keys, and an effect sees only the fields that it declares.
operation({
  kind: 'read',
  run(keys, request) {
    // @ts-expect-error
    keys.put('/k', '');
    // @ts-expect-error
    return { ok: true, rev: keys.rev, key: request.key };
  },
});

describe('the imports of the small servers', () => {
  function filesLoadedBy(...stages: readonly number[]): string[] {
    const { metafile } = buildSync({
      entryPoints: stages.map(stage => `stages/${serverDirectoryOf(stage)}/server.ts`),
      absWorkingDir: ROOT,
      bundle: true,
      preserveSymlinks: true, // `npm run mutate` runs the tests among links to the sources
      packages: 'external',
      format: 'esm',
      outdir: 'unused',
      write: false,
      metafile: true,
    });
    return Object.keys(metafile.inputs);
  }

  slow.it("no small server loads production's table of operations", () => {
    expect(filesLoadedBy(0, ...CLUSTER_STAGES))
      .to.include('src/kv/operations.ts')
      .and.not.include('src/wire/ops.ts');
  });

  slow.it('the server of stage 0 loads fewer than 1,800 lines besides itself and its operations', () => {
    const files = filesLoadedBy(0).filter(file => !/\/(server|operations)\.ts$/.test(file));
    const lines = files.flatMap(file =>
      readFileSync(ROOT + file, 'utf8')
        .trimEnd()
        .split('\n'),
    );
    expect(lines.length, files.join()).to.be.below(1_800);
  });
});
