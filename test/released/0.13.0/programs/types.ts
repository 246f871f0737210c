// A program in TypeScript that uses the types that are new in this release. It is compiled, and does not run.
import { type Client, type ClientOptions, connect, type Services, type ServicesOptions } from 'raftline';

export function use(keepLast: boolean | undefined): unknown[] {
  const options: ClientOptions = { retryDenied: true };
  const client = connect('127.0.0.1:7001', options);
  const kept: ServicesOptions = { keepLast };
  const forwarded: Parameters<Client['services']> = ['web', kept];
  const lists: Services[] = [client.services('web', undefined), client.services(...forwarded)];
  return lists.map(services => services.list());
}
