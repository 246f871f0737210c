import { appendFileSync, copyFileSync, cpSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { CAN_MOUNT, SmallDisk } from '../small-disk.ts';
import { programSource } from './build.ts';
import { PASSWORD, type Store, USER } from './store.ts';

const DISKS = ['log', 'tmp', 'cache', 'output'] as const;
export type Disk = (typeof DISKS)[number];

const DISK_MEBIBYTES = 8;
/** At least the page size of any system. */
const PAGE_BYTES = 65_536;

/** The machine of the applications: their disks, their credentials and their environment. */
export class Host {
  readonly directory: string;
  /** While this file exists, the health check of each server fails. */
  readonly serverFailureFile: string;
  /** While this file exists, the hook of `render` fails. */
  readonly hookFailureFile: string;
  /** While this file exists, its `--check` fails. */
  readonly checkFailureFile: string;
  /** What a deployment replaces: the template of `render`, the directory of its output, and the program of `env`. */
  readonly template: string;
  readonly outputDirectory: string;
  readonly serverProgram: string;
  readonly #store: Store;
  readonly #disks = new Map<Disk, SmallDisk>();

  private constructor(directory: string, store: Store) {
    this.directory = directory;
    this.serverFailureFile = join(directory, 'servers-fail');
    this.hookFailureFile = join(directory, 'hooks-fail');
    this.checkFailureFile = join(directory, 'checks-fail');
    this.template = join(directory, 'version.liquid');
    this.outputDirectory = this.pathOn('output', 'conf');
    this.serverProgram = join(directory, 'server');
    this.#store = store;
  }

  static async create(directory: string, store: Store): Promise<Host> {
    const host = new Host(directory, store);
    for (const disk of DISKS) {
      mkdirSync(host.pathOn(disk), { recursive: true });
      if (CAN_MOUNT) host.#disks.set(disk, await SmallDisk.mount(host.pathOn(disk), DISK_MEBIBYTES));
    }
    mkdirSync(host.outputDirectory);
    host.installTemplate();
    host.installServer();
    writeFileSync(join(directory, 'password'), PASSWORD);
    if (store.login === 'certificate') host.installCertificate(USER);
    return host;
  }

  pathOn(disk: Disk, name = ''): string {
    return join(this.directory, disk, name);
  }

  /** The addresses and credentials, and no other option. */
  get env(): NodeJS.ProcessEnv {
    const { directory } = this;
    const store = this.#store;
    const credentials =
      store.login === 'password'
        ? { RAFTLINE_USER: USER, RAFTLINE_PASSWORD_FILE: join(directory, 'password') }
        : {
            RAFTLINE_TLS_CERT: join(directory, 'client.crt'),
            RAFTLINE_TLS_KEY: join(directory, 'client.key'),
          };
    return {
      ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('RAFTLINE_'))),
      ...credentials,
      RAFTLINE_ADDRESS: store.addresses.join(),
      RAFTLINE_TLS_CA: store.tlsFile('ca.crt'),
      TMPDIR: this.pathOn('tmp'),
    };
  }

  installTemplate(): void {
    writeFileSync(this.template, '{{ "/app/version" | key: "default" }}\n');
  }

  installServer(): void {
    const script = `#!/bin/sh\nexec '${process.execPath}' '${programSource('server')}' "$@"\n`;
    writeFileSync(this.serverProgram, script, { mode: 0o755 });
  }

  /** Replaces the certificate files of the applications with those of a user. */
  installCertificate(user: string): void {
    for (const extension of ['crt', 'key'])
      copyFileSync(this.#store.tlsFile(`${user}.${extension}`), join(this.directory, `client.${extension}`));
  }

  async fill(disk: Disk): Promise<void> {
    await this.#disks.get(disk)?.fill();
    if (disk !== 'log' || !CAN_MOUNT) return;
    // On a full disk, a log can still grow to the end of its last page.
    for (const name of readdirSync(this.pathOn(disk))) {
      try {
        appendFileSync(this.pathOn(disk, name), '\n'.repeat(PAGE_BYTES));
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error;
      }
    }
  }

  async empty(disk: Disk): Promise<void> {
    await this.#disks.get(disk)?.empty();
  }

  /** Unmounts the disks, and leaves their files in their place. */
  async close(): Promise<void> {
    const copy = join(this.directory, 'copy');
    for (const [name, disk] of this.#disks) {
      await disk.empty();
      cpSync(this.pathOn(name), copy, { recursive: true });
      await disk.unmount();
      cpSync(copy, this.pathOn(name), { recursive: true });
      rmSync(copy, { recursive: true });
    }
  }
}
