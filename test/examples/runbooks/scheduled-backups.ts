import { readdirSync } from 'node:fs';
import { expect } from 'chai';
import type { Machine } from './machine.ts';
import type { Runbook } from './runbook.ts';

const CRON_JOB = /^(?:\S+ +){5}raftline +(.*)$/;

/** The `/etc/cron.d/raftline` of the backup guide. */
export class ScheduledBackups {
  readonly #machine: Machine;
  readonly #variables: string[] = [];
  readonly #jobs: string[] = [];

  constructor(machine: Machine) {
    this.#machine = machine;
  }

  /** Creates the user, the directory and the file. */
  async install(steps: Runbook): Promise<void> {
    for (const _ of ['password', 'directory', 'role', 'user']) await this.#machine.run(steps.next());
    while (this.#jobs.length < 2) this.add(steps.next());
  }

  add(line: string): void {
    const job = CRON_JOB.exec(line)?.[1];
    if (job === undefined) this.#variables.push(line);
    else this.#jobs.push(job.replaceAll('\\%', '%'));
  }

  /** Runs the jobs with only the variables of the file, and returns the path of the backup. */
  async run(): Promise<string> {
    const machine = this.#machine;
    const { env } = machine;
    machine.env = {};
    for (const line of [...this.#variables, ...this.#jobs]) expect(await machine.run(line)).to.equal('');
    machine.env = env;
    const [name] = readdirSync(machine.path('/var/backups/raftline')).sort().reverse();
    expect(name).to.match(/^\d{4}-\d\d-\d\d\.ndjson\.gz$/);
    return `/var/backups/raftline/${name}`;
  }
}
