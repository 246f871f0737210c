import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect } from 'chai';
import { findImportCycles, findImportPath, findViolations } from './layers.ts';

const root = join(import.meta.dirname, '../../');

describe('the import rules of the source directories', () => {
  it('the directories import each other in one direction only', () => {
    const messages = findViolations(root).map(
      ({ file, line, imported }) => `${file}:${line} must not import ${imported}`,
    );
    expect(messages.join('\n')).to.equal('');
  });

  it('there are no import cycles between files', () => {
    expect(findImportCycles(root).join('\n')).to.equal('');
  });

  it("no import leads from the first two stages to production's table of operations, not even one of a type", () => {
    const pathFrom = (file: string) => findImportPath(root, file, 'src/wire/ops.ts').join(' → ');
    expect(pathFrom('stages/0-kv/server.ts')).to.equal('');
    expect(pathFrom('stages/1-client/client.ts')).to.equal('');
    expect(pathFrom('client/client.ts')).to.equal('client/client.ts → src/wire/ops.ts');
  });

  describe('the import rule checker', () => {
    let tree: string;

    beforeEach(() => {
      tree = mkdtempSync(join(tmpdir(), 'raftline-layers-'));
    });

    afterEach(() => rmSync(tree, { recursive: true }));

    function write(path: string, text: string): void {
      mkdirSync(dirname(join(tree, path)), { recursive: true });
      writeFileSync(join(tree, path), text);
    }

    const faults: [file: string, text: string, imported: string][] = [
      ['src/raft/log.ts', "import { a } from '../wire/a.ts';", 'src/wire/a.ts'],
      ['src/raft/deep/log.ts', "import '../../../server/node/host.ts';", 'server/node/host.ts'],
      [
        'src/kv/store.ts',
        "import type { Leases } from '../../server/state/leases.ts';",
        'server/state/leases.ts',
      ],
      ['src/wire/ops.ts', "export { a } from '../kv/a.ts';", 'src/kv/a.ts'],
      ['server/net/tls.ts', "import { a } from '../api/lines/a.ts';", 'server/api/lines/a.ts'],
      ['server/api/http/a.ts', "import { a } from '../lines/a.ts';", 'server/api/lines/a.ts'],
      ['server/node/host.ts', "const a: import('../../client/a.ts').A = 1;", 'client/a.ts'],
      ['src/attic/a.ts', "import '../wire/a.ts';", 'src/wire/a.ts'],
      ['client/client.ts', "import {\n  a,\n  b,\n} from '../src/kv/a.ts';", 'src/kv/a.ts'],
      ['cli/review/a.ts', "await import('../../lab/cluster/a.ts');", 'lab/cluster/a.ts'],
      [
        'cli/review/a.ts',
        "import { a } from '../../config/document/outline.ts';",
        'config/document/outline.ts',
      ],
      ['cli/review/a.ts', "import { a } from '../../client/age/age.ts';", 'client/age/age.ts'],
      [
        'cli/review/a.ts',
        "import { a } from '../../client/context/context.ts';",
        'client/context/context.ts',
      ],
      [
        'client/views/a.ts',
        "import { a } from '../../config/document/encrypted.ts';",
        'config/document/encrypted.ts',
      ],
      [
        'server/replica/a.ts',
        "import { a } from '../../config/document/outline.ts';",
        'config/document/outline.ts',
      ],
      ['client/config/a.ts', "import '../../config/engine/reading/a.ts';", 'config/engine/reading/a.ts'],
      ['cli/review/a.ts', "import '../../config/engine/seventh.ts';", 'config/engine/seventh.ts'],
      ['client/lock.ts', "import { a } from '../cli/review/a.ts';", 'cli/review/a.ts'],
      ['client/connection/a.ts', "import '../views/a.ts';", 'client/views/a.ts'],
      ['client/config/a.ts', "import '../client.ts';", 'client/client.ts'],
      ['client/client.ts', "import './unlisted.ts';", 'client/unlisted.ts'],
      ['cli/formats/a.ts', "import '../review/a.ts';", 'cli/review/a.ts'],
      ['cli/commands/keys/a.ts', "import '../policy/a.ts';", 'cli/commands/policy/a.ts'],
      ['cli/prompt/a.ts', "import '../commands/keys/a.ts';", 'cli/commands/keys/a.ts'],
      ['sim/world/world.ts', "import { a } from '../../lab/web/a.ts';", 'lab/web/a.ts'],
      ['lab/cluster/a.ts', "import { a } from '../../stages/2-two/server.ts';", 'stages/2-two/server.ts'],
      ['lab/cluster/a.ts', "import { a } from '../../server/node/a.ts';", 'server/node/a.ts'],
      ['stages/2-two/a.ts', "import { a } from '../4-four/a.ts';", 'stages/4-four/a.ts'],
      ['stages/4-four/raft.ts', "import { a } from '../2-two/raft.ts';", 'stages/2-two/raft.ts'],
      ['stages/4-four/server.ts', "import '../../server/node/a.ts';", 'server/node/a.ts'],
      ['stages/4-four/server.ts', "import '../../config/document/a.ts';", 'config/document/a.ts'],
      ['stages/4-four/server.ts', "import '../../client/client.ts';", 'client/client.ts'],
      ['src/kv/a.ts', "import '../../config/document/a.ts';", 'config/document/a.ts'],
      ['config/schema/a.ts', "import '../../server/memory/a.ts';", 'server/memory/a.ts'],
      ['config/schema/a.ts', "import '../engine/read.ts';", 'config/engine/read.ts'],
      ['client/views/a.ts', "import '../../server/ports/a.ts';", 'server/ports/a.ts'],
      ['server/node/a.ts', "import '../../config/engine/read.ts';", 'config/engine/read.ts'],
      ['server/node/a.ts', "import '../../stages/4-four/raft.ts';", 'stages/4-four/raft.ts'],
      ['server/node/a.ts', "import '../stages/stages.ts';", 'server/stages/stages.ts'],
      ['cli/program/a.ts', "import { a } from '../../test/a.ts';", 'test/a.ts'],
      ['tools/chaos/a.ts', "import { a } from '../../test/a.ts';", 'test/a.ts'],
      ['lab/cluster/a.ts', "import { a } from '../web/a.ts';", 'lab/web/a.ts'],
      ['src/raft/log.ts', "import { a } from '../../lab/web/a.ts';", 'lab/web/a.ts'],
      ['lab/web/page/page.ts', "import { a } from '../../cluster/cluster.ts';", 'lab/cluster/cluster.ts'],
    ];
    for (const [file, text, imported] of faults) {
      it(`the check finds that ${file} imports ${imported}`, () => {
        write(file, `import split2 from 'split2';\n\n${text}\n`);
        const line = 2 + text.split('\n').length;
        expect(findViolations(tree)).to.deep.equal([{ file, line, imported }]);
      });
    }

    it('the check finds a cycle of three files', () => {
      write('src/kv/a.ts', "import { b } from './b.ts';");
      write('src/kv/b.ts', "import type { C } from '../wire/c.ts';");
      write('src/wire/c.ts', "export { a } from '../kv/a.ts';");
      expect(findImportCycles(tree)).to.deep.equal([
        'src/kv/a.ts → src/kv/b.ts → src/wire/c.ts → src/kv/a.ts',
      ]);
    });

    it('the check accepts permitted imports', () => {
      write('server/node/host.ts', "import '../ports/a.ts';\nimport '../../src/raft/a.ts';");
      write('server/state/a.ts', "import '../../config/schema/a.ts';");
      write('config/engine/a.ts', "import '../document/a.ts';\nimport '../../src/wire/a.ts';");
      write('stages/4-four/server.ts', "import '../../src/kv/a.ts';\nimport '../2-two/replication.ts';");
      write('server/stages/stages.ts', "import '../../stages/4-four/raft.ts';\nimport '../node/a.ts';");
      write(
        'lab/cluster/lab.ts',
        "import '../../server/stages/stages.ts';\nimport '../../cli/program/verb.ts';",
      );
      write('lab/web/page/page.ts', "import '../../../src/raft/a.ts';\nimport '../../cluster/commands.ts';");
      write('bin/raftline.ts', "import '../lab/cluster/lab.ts';\nimport '../cli/main.ts';");
      write('cli/program/a.ts', "import '../../server/node/a.ts';\nimport '../../client/a.ts';");
      write('test/a/b.test.ts', "import '../../src/raft/a.ts';\nimport '../../stages/4-four/raft.ts';");
      expect(findViolations(tree)).to.deep.equal([]);
    });
  });
});
