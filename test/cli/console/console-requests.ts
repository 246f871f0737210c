import type { ApiFailure, ConsoleApi, Diff } from '../../../cli/console/api.ts';
import { parseRequest } from '../../../cli/console/request-fields.ts';

/* The requests that the page of a console would send. */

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

/** Resolves with the failure of a request that must be rejected. */
export async function failureOfCall(
  consoleUrl: string,
  name: keyof ConsoleApi,
  request: object,
): Promise<ApiFailure> {
  const response = await post(consoleUrl, name, request);
  if (response.ok) throw new Error(`${name} succeeded`);
  return (await response.json()) as ApiFailure;
}

/** Calls a backend without HTTP. Requests and replies pass through JSON, as in the server. */
export function callerOf(api: ConsoleApi) {
  return async <Name extends keyof ConsoleApi>(
    name: Name,
    request: Parameters<ConsoleApi[Name]>[0],
  ): Promise<Awaited<ReturnType<ConsoleApi[Name]>>> =>
    JSON.parse(JSON.stringify(await api[name](parseRequest(name, JSON.stringify(request)) as never)));
}

export function linesOf(diff: Diff | undefined): string[] | string | undefined {
  return diff?.state === 'shown' ? diff.lines.map(({ type, text }) => `${type} ${text}`) : diff?.state;
}
