import { spawnSync } from 'node:child_process';
import { expect } from 'chai';
import { long } from '../../shared/long.ts';

const HEAP_MODULE = new URL('../../../server/memory/heap.ts', import.meta.url);

const ROOM_MODULE = new URL('../../../src/ports/room.ts', import.meta.url);

const PRELUDE = `
  import { PROCESS_HEAP } from ${JSON.stringify(HEAP_MODULE)};
  import { hasRoom } from ${JSON.stringify(ROOM_MODULE)};

  const MEBIBYTE = PROCESS_HEAP.capacityBytes / 128;
  PROCESS_HEAP.observe(() => {});
  function hold(mebibytes) {
    globalThis.held = Array.from({ length: 4 * mebibytes }, () => Array(32_768).fill(0));
  }`;

long.describe('the room in a heap of 128 MiB', () => {
  function outputOf(script: string): string {
    const options = ['--max-old-space-size=128', '--input-type=module', '-e', PRELUDE + script];
    const { status, stdout, stderr } = spawnSync(process.execPath, options, { encoding: 'utf8' });
    expect(status, stderr).to.equal(0);
    return stdout.trim();
  }

  it('live objects take room, and garbage does not', () => {
    const output = outputOf(`
      hold(90);
      hold(0);
      console.log(hasRoom(100 * MEBIBYTE));
      hold(90);
      console.log(hasRoom(20 * MEBIBYTE), hasRoom(35 * MEBIBYTE));`);
    expect(output).to.equal('true\ntrue false');
  });

  it('a shortage ends once its objects are garbage, even if nothing else is allocated', () => {
    const output = outputOf(`
      hold(90);
      console.log(hasRoom(50 * MEBIBYTE));
      hold(0);
      setTimeout(() => console.log(hasRoom(50 * MEBIBYTE)), 600);`);
    expect(output).to.equal('false\ntrue');
  });

  it('a heap that fills up neither sets a flag of V8 nor opens an inspector session', () => {
    const output = outputOf(`
      const builtin = process.getBuiltinModule;
      builtin('node:v8').setFlagsFromString = console.log;
      builtin('node:inspector').Session.prototype.connect = () => console.log('inspector');
      builtin('node:module').syncBuiltinESMExports();
      hold(105);
      console.log(hasRoom(20 * MEBIBYTE));
      await new Promise(resolve => setTimeout(resolve));`);
    expect(output).to.equal('false');
  });
});
