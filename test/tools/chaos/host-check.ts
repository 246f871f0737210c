import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { findMissingPrograms } from '../../../tools/chaos/hosts/build.ts';
import { HOST_FAULTS, type HostFaultName } from '../../../tools/chaos/hosts/faults.ts';
import { skip } from '../../shared/skip.ts';

const CHAOS = join(import.meta.dirname, '../../../tools/chaos/main.ts');
const TIMEOUT_MS = 1_200_000;

/* The check mostly waits, so two files share its faults and run side by side. */
export const FAULTS_OF_THE_HOST: readonly HostFaultName[] = [
  'full-log',
  'full-tmp',
  'full-cache',
  'full-output',
  'descriptors',
  'suspension',
  'restart',
  'hooks',
  'deployment',
  'log-burst',
  'stalled-log',
  'closed-log',
];
export const FAULTS_OF_THE_CLUSTER = (Object.keys(HOST_FAULTS) as HostFaultName[]).filter(
  name => !FAULTS_OF_THE_HOST.includes(name),
);

/** Declares a test that runs `npm run chaos -- --hosts` with these faults. */
export function itRecoversFrom(faults: readonly HostFaultName[]): void {
  it('each application recovers from each fault, or exits for a reason that the manual gives', async function () {
    const missing = await findMissingPrograms();
    if (missing.length > 0) skip(this, `needs ${missing.join(' and ')}`);
    const directory = mkdtempSync(join(tmpdir(), 'raftline-hosts-'));
    const json = join(directory, 'report.json');
    // In a child process, since it needs its own mount namespace.
    const args = [CHAOS, '--hosts', '--only', faults.join(), '--json', json];
    const { status, output } = await new Promise<{ status: number | null; output: string }>(resolve => {
      const child = execFile(process.execPath, args, { timeout: TIMEOUT_MS - 10_000 }, (_, out, err) =>
        resolve({ status: child.exitCode, output: out + err }),
      );
    });
    expect(status, output).to.equal(0);
    const { applications, notes } = JSON.parse(readFileSync(json, 'utf8'));
    rmSync(directory, { recursive: true });
    if (notes.length > 0) process.stderr.write(`skipped in part: ${notes.join('; ')}\n`);
    else expect(applications).to.have.all.keys(faults);
  }).timeout(TIMEOUT_MS);
}
