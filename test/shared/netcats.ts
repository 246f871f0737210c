import { spawnSync } from 'node:child_process';

/** The programs that are `nc` on some system, under their names in Debian. They share few options. */
export const NETCATS = ['nc.openbsd', 'ncat', 'nc.traditional', 'busybox nc'];

export const isInstalled = (command: string) =>
  spawnSync('sh', ['-c', `command -v ${command.split(' ')[0]}`]).status === 0;
