import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { PACKAGE } from '../src/wire/version.ts';
import { connect } from './client.ts';

/** This timeout is long because the machine may be busy with other tests. */
const START_TIMEOUT_MS = 30_000;

export interface TestStore {
  /** For `connect`, and for programs that read `RAFTLINE_ADDRESS`. */
  readonly address: string;
  /** Stops the store, and removes its data. */
  close(): Promise<void>;
  /** Supports `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}

/** Starts a node for tests, in a child process and on a free port. The node exits when this process does. */
export async function startStore(): Promise<TestStore> {
  const binaryPath = join(PACKAGE.directory, 'dist', 'raftline.cjs');
  const flags = ['--temporary', '--listen', '127.0.0.1:0', '--stop-with-stdin', '--log-format', 'json'];
  // Windows kills attached children along with their parent, before the store could remove its data (see uv_spawn).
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
  // In Bun, stdin has no `unref`, and does not keep the process alive.
  for (const handle of [child, ...child.stdio]) (handle as Partial<Socket>).unref?.();
  return { address, close, [Symbol.asyncDispose]: close };
}

/** Clears raftline and Node.js settings, such as a user, a debugger or coverage. */
function childEnvironment(): NodeJS.ProcessEnv {
  // Set them to undefined instead of omitting them: Node.js propagates an omitted NODE_V8_COVERAGE.
  return Object.fromEntries(
    Object.entries(process.env).map(([name, value]) => [
      name,
      /^(RAFTLINE|NODE)_/.test(name) ? undefined : value,
    ]),
  );
}

/** Both pipes are read for as long as the node runs, so that it never blocks on them. */
function waitForAddress(child: ChildProcessWithoutNullStreams): Promise<string> {
  return new Promise((resolve, reject) => {
    let errors = '';
    const onErrorOutput = (text: string) => {
      errors += text;
    };
    child.stderr.setEncoding('utf8').on('data', onErrorOutput);
    createInterface(child.stdout).on('line', line => {
      const { event, address } = JSON.parse(line);
      if (event !== 'listening') return;
      child.stderr.off('data', onErrorOutput).resume();
      resolve(address);
    });
    child.on('error', reject);
    child.on('close', () => reject(new Error(`the store did not start: ${errors}`)));
  });
}
