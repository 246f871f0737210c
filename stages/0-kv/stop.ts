/** Ends the process with one line, for problems that the user can fix. A stack trace would only hide the cause. */
export function stop(message: string, status = 1): never {
  process.stderr.write(`${message}\n`);
  process.exit(status);
}

/** Ends the process with its usage, if the command line asks for that. */
export function stopForHelp(usage: string): void {
  if (!process.argv.includes('--help')) return;
  process.stdout.write(`${usage}\n`);
  process.exit(0);
}

/** Stops a server that cannot open its port. */
export function stopWithoutPort(address: string, error: NodeJS.ErrnoException): never {
  const isTaken = error.code === 'EADDRINUSE';
  const reason = isTaken
    ? 'the port is taken; stop the program that has it, or choose another'
    : error.message;
  return stop(`cannot listen on ${address}: ${reason}`);
}
