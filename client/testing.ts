import { type ChildProcess, spawn } from 'node:child_process';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { PACKAGE } from '../src/wire/version.ts';
import { connect } from './client.ts';

/** Milliseconds until the store must be ready. It is long, since the machine may be busy with other tests. */
const START_TIMEOUT_MS = 30_000;

/** A store of its own for the tests of a program. */
export interface TestStore {
  /** For `connect`, and for programs that read `RAFTLINE_ADDRESS`. */
  readonly address: string;
  /** Stops the store, and removes its data. */
  close(): Promise<void>;
  /** Does the same at the end of a block: `await using store = await startStore()`. */
  [Symbol.asyncDispose](): Promise<void>;
}

/**
 * Starts a store for tests, and resolves when it can be used. It is a real node of the last stage, in a process of its
 * own, so that fake timers and blocking code of the tests do not reach it. The system chooses a free port.
 *
 * A store that is not closed does not keep this process running, and ends with it, however it ends.
 */
export async function startStore(): Promise<TestStore> {
  const binaryPath = join(PACKAGE.folder, 'dist', 'raftline.cjs');
  const flags = ['--temporary', '--listen', '127.0.0.1:0', '--stop-with-stdin'];
  // Windows ends the other children of a process with it, and the store could not remove its data (see uv_spawn).
  const detached = process.platform === 'win32';
  const child = spawn(process.execPath, [binaryPath, 'serve', ...flags], {
    env: childEnvironment(),
    detached,
  });
  const exited = new Promise(resolve => child.on('close', resolve));
  const close = async () => {
    child.ref();
    child.stdin.end();
    await exited;
  };
  const address = await waitForAddress(child);
  const client = connect(`raftline://${address}`, { user: '', timeout: START_TIMEOUT_MS });
  try {
    await client.get('/');
  } catch (error) {
    await close();
    throw error;
  } finally {
    await client.close();
  }
  // In Bun, standard input has no such method, and does not keep the process running.
  for (const handle of [child, ...child.stdio]) (handle as Partial<Socket>).unref?.();
  return { address, close, [Symbol.asyncDispose]: close };
}

/** Without the settings of this process for raftline and for Node.js, such as a user, a debugger or coverage. */
function childEnvironment(): NodeJS.ProcessEnv {
  // A variable that is missing here would be inherited if it asks for coverage.
  return Object.fromEntries(
    Object.entries(process.env).map(([name, value]) => [
      name,
      /^(RAFTLINE|NODE)_/.test(name) ? undefined : value,
    ]),
  );
}

/** Reads the address from what the node prints. */
function waitForAddress(child: ChildProcess): Promise<string> {
  const { stdout, stderr } = child;
  return new Promise((resolve, reject) => {
    child.on('error', reject);
    let printed = '';
    const onOutput = (text: string) => {
      printed += text;
      const [, address] = / listens on (\S+)\s/.exec(printed) ?? [];
      if (address === undefined) return;
      // The node goes on printing. Its pipes must not fill, and this process need not keep the text.
      for (const output of [stdout, stderr]) output?.off('data', onOutput).resume();
      resolve(address);
    };
    stdout?.setEncoding('utf8').on('data', onOutput);
    stderr?.setEncoding('utf8').on('data', onOutput);
    child.on('close', () => reject(new Error(`the store did not start: ${printed}`)));
  });
}
