import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { findImportCycles, findImportPath, findViolations } from './layers.ts';

const root = fileURLToPath(new URL('../../../', import.meta.url));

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
      ['src/raft/deep/log.ts', "import '../../node/host.ts';", 'src/node/host.ts'],
      ['src/kv/store.ts', "import type { Leases } from '../state/leases.ts';", 'src/state/leases.ts'],
      ['src/wire/ops.ts', "export { a } from '../kv/a.ts';", 'src/kv/a.ts'],
      ['src/net/tls.ts', "import { a } from '../api/lines/a.ts';", 'src/api/lines/a.ts'],
      ['src/api/http/a.ts', "import { a } from '../lines/a.ts';", 'src/api/lines/a.ts'],
      ['src/node/host.ts', "const a: import('../../client/a.ts').A = 1;", 'client/a.ts'],
      ['src/attic/a.ts', "import '../wire/a.ts';", 'src/wire/a.ts'],
      ['client/client.ts', "import {\n  a,\n  b,\n} from '../src/kv/a.ts';", 'src/kv/a.ts'],
      ['cli/review/a.ts', "await import('../../lab/cluster/a.ts');", 'lab/cluster/a.ts'],
      ['cli/review/a.ts', "import { a } from '../../src/document/outline.ts';", 'src/document/outline.ts'],
      ['cli/review/a.ts', "import { a } from '../../client/age/age.ts';", 'client/age/age.ts'],
      [
        'cli/review/a.ts',
        "import { a } from '../../client/context/context.ts';",
        'client/context/context.ts',
      ],
      [
        'client/views/a.ts',
        "import { a } from '../../src/document/encrypted.ts';",
        'src/document/encrypted.ts',
      ],
      ['src/replica/a.ts', "import { a } from '../document/outline.ts';", 'src/document/outline.ts'],
      ['client/config/a.ts', "import '../../src/config/reading/a.ts';", 'src/config/reading/a.ts'],
      ['cli/review/a.ts', "import '../../src/config/sixth.ts';", 'src/config/sixth.ts'],
      ['client/lock.ts', "import { a } from '../cli/review/a.ts';", 'cli/review/a.ts'],
      ['client/connection/a.ts', "import '../views/a.ts';", 'client/views/a.ts'],
      ['client/config/a.ts', "import '../client.ts';", 'client/client.ts'],
      ['client/client.ts', "import './unlisted.ts';", 'client/unlisted.ts'],
      ['cli/formats/a.ts', "import '../review/a.ts';", 'cli/review/a.ts'],
      ['cli/commands/keys/a.ts', "import '../policy/a.ts';", 'cli/commands/policy/a.ts'],
      ['cli/prompt/a.ts', "import '../commands/keys/a.ts';", 'cli/commands/keys/a.ts'],
      ['sim/world/world.ts', "import { a } from '../../lab/web/a.ts';", 'lab/web/a.ts'],
      ['lab/cluster/a.ts', "import { a } from '../../stages/2-two/server.ts';", 'stages/2-two/server.ts'],
      ['lab/cluster/a.ts', "import { a } from '../../src/node/a.ts';", 'src/node/a.ts'],
      ['stages/2-two/a.ts', "import { a } from '../4-four/a.ts';", 'stages/4-four/a.ts'],
      ['stages/4-four/raft.ts', "import { a } from '../2-two/raft.ts';", 'stages/2-two/raft.ts'],
      ['stages/4-four/raft.ts', "import { a } from '../stages.ts';", 'stages/stages.ts'],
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
      write('src/node/host.ts', "import '../ports/a.ts';\nimport '../raft/a.ts';\nimport '../wire/a.ts';");
      write('stages/4-four/server.ts', "import '../../src/node/a.ts';\nimport '../2-two/replication.ts';");
      write('stages/stages.ts', "import './4-four/server.ts';\nimport type { A } from '../src/node/a.ts';");
      write('lab/cluster/lab.ts', "import '../../stages/stages.ts';\nimport '../../cli/program/verb.ts';");
      write('lab/web/page/page.ts', "import '../../../src/raft/a.ts';\nimport '../../cluster/commands.ts';");
      write('bin/raftline.ts', "import '../lab/cluster/lab.ts';\nimport '../cli/main.ts';");
      write('cli/program/a.ts', "import '../../src/node/a.ts';\nimport '../../client/a.ts';");
      write('test/a/b.test.ts', "import '../../src/raft/a.ts';\nimport '../../stages/4-four/raft.ts';");
      expect(findViolations(tree)).to.deep.equal([]);
    });
  });
});
