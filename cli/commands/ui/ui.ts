import { readPermissions } from '../../console/permissions.ts';
import { ConsoleServer } from '../../console/server.ts';
import { clientCommand, runUntilStopped, whenAborted } from '../../program/command-context.ts';
import { UsageError } from '../../program/command-spec.ts';
import { print, printError } from '../../program/output.ts';

const MAX_PORT = 65_535;

export const ui = clientCommand({
  name: 'ui',
  about: 'serves a web console for keys, their history and their policies',
  usage: 'ui [--port N] [--cluster-name NAME]',
  details: `Prints a URL, and serves the console on 127.0.0.1 until Ctrl-C. The console uses the login of this
command, so anyone on this machine who has the URL has your permissions. Give the addresses of several nodes,
so that it can fail over.

The console reads the environment: a layer includes what it inherits from its bases.`,
  examples: ['raftline ui --address 10.0.0.1:7001,10.0.0.2:7001 --user ann'],
  flags: {
    port: { type: 'integer', value: 'N', about: 'the port to listen on (default: any free port)' },
    'cluster-name': {
      type: 'string',
      value: 'NAME',
      about: "the name in the header and the title of the page (default: the cluster's id)",
    },
  },
  hasSession: true,
  staysConnected: true,
  async perform({ flags }, context) {
    const port = flags.port ?? 0;
    if (port > MAX_PORT) throw new UsageError(`ui: invalid --port ${port}: expected 0 to ${MAX_PORT}`);
    const { client } = context;
    // Report a wrong address or login here, and not in the browser. Neither request needs a quorum.
    await Promise.all([client.status(), readPermissions(client)]);
    const server = new ConsoleServer(() => client, flags['cluster-name']);
    const url = await server.open(port).catch(({ code }: NodeJS.ErrnoException) => {
      throw new UsageError(`ui: cannot listen on port ${port} (${code}): choose another with --port`);
    });
    try {
      await runUntilStopped(context, async stopSignal => {
        await print(flags.json ? JSON.stringify({ url }) : url);
        if (!flags.quiet)
          printError('ui: open this URL in a browser, and keep it private; Ctrl-C stops the console');
        await whenAborted(stopSignal);
      });
    } finally {
      await server.close();
    }
    return 0;
  },
});
