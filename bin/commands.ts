import { type CommandLoaders, runProgram } from '../cli/program/program.ts';
import { printLibraryWarnings } from '../cli/program/warnings.ts';

/** The server and the lab are large, so each of these commands is loaded on demand. */
export const STANDALONE_COMMANDS: CommandLoaders = {
  serve: async () => (await import('../cli/nodes/serve.ts')).serve,
  lab: async () => (await import('../lab/cluster/lab.ts')).lab,
  judge: async () => (await import('../lab/judge/command.ts')).judge,
  backup: async () => (await import('../cli/files/backup.ts')).backup,
  restore: async () => (await import('../cli/files/restore.ts')).restore,
  edit: async () => (await import('../cli/keys/edit.ts')).edit,
  ui: async () => (await import('../cli/console/ui.ts')).ui,
  env: async () => (await import('../cli/watching/env.ts')).env,
  render: async () => (await import('../cli/watching/render.ts')).render,
  export: async () => (await import('../cli/files/export.ts')).exportKeys,
  import: async () => (await import('../cli/files/import.ts')).importKeys,
  apply: async () => (await import('../cli/apply/apply.ts')).apply,
  mirror: async () => (await import('../cli/files/mirror.ts')).mirror,
  discover: async () => (await import('../cli/cluster/discovery.ts')).discover,
  recover: async () => (await import('../cli/cluster/recover.ts')).recover,
  'reset-user': async () => (await import('../cli/access/reset-user.ts')).resetUser,
  certs: async () => (await import('../cli/access/certs.ts')).certs,
  log: async () => (await import('../cli/nodes/log.ts')).log,
};

/** Runs the CLI with all commands, and resolves with its exit status. */
export function run(args: readonly string[]): Promise<number> {
  printLibraryWarnings();
  return runProgram(args, STANDALONE_COMMANDS);
}
