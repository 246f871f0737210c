import type { ApiFailure, ConsoleApi } from '../../../cli/console/api.ts';
import { ConsoleServer } from '../../../cli/console/server.ts';
import type { Client } from '../../../client/client.ts';

/** A console server, and the requests that its page would send. */
export class ConsoleFixture {
  url = '';
  /** The console acts with this client. */
  client: Client;
  readonly #server = new ConsoleServer(() => this.client);

  private constructor(client: Client) {
    this.client = client;
  }

  static async open(client: Client): Promise<ConsoleFixture> {
    const fixture = new ConsoleFixture(client);
    fixture.url = await fixture.#server.open();
    return fixture;
  }

  call<Name extends keyof ConsoleApi>(name: Name, request: Parameters<ConsoleApi[Name]>[0]) {
    return callConsole(this.url, name, request);
  }

  /** Resolves with the failure of a request that must be rejected. */
  async failureOf(name: keyof ConsoleApi, request: object): Promise<ApiFailure> {
    const response = await post(this.url, name, request);
    if (response.ok) throw new Error(`${name} succeeded`);
    return (await response.json()) as ApiFailure;
  }

  close(): Promise<void> {
    return this.#server.close();
  }
}

/** The URL of a path on the same console, with its token. */
export function urlOf(consoleUrl: string, path: string): string {
  return consoleUrl.replace('/?', `${path}?`);
}

function post(consoleUrl: string, name: string, request: object): Promise<Response> {
  // A reused connection could be closed by the server's idle timeout just as the request is sent.
  const init = { method: 'POST', body: JSON.stringify(request), headers: { connection: 'close' } };
  return fetch(urlOf(consoleUrl, `/api/${name}`), init);
}

export async function callConsole<Name extends keyof ConsoleApi>(
  consoleUrl: string,
  name: Name,
  request: Parameters<ConsoleApi[Name]>[0],
): Promise<Awaited<ReturnType<ConsoleApi[Name]>>> {
  const response = await post(consoleUrl, name, request);
  if (!response.ok) throw new Error(`${name} failed: ${await response.text()}`);
  return response.json() as never;
}
