import { isDeepStrictEqual } from 'node:util';
import type { Instance, Registration, Services } from '../../client/client.ts';
import type { Application } from './application.ts';
import { TTL_SECONDS } from './run.ts';

const SERVICE = 'application';

/** An application that stays registered through all faults, and follows the list of the others. */
interface Member {
  readonly id: string;
  readonly services: Services;
  registration?: Registration;
  /** What the listeners were last told. */
  list: readonly Instance[];
  successor?: string | undefined;
}

/** Service discovery (docs/guides/service-discovery.md). Some applications share an id, and so displace each other. */
export class Discovery {
  readonly #members = new Map<Application, Member>();

  join(application: Application): void {
    const { client, run, name, signal } = application;
    const member: Member = {
      id: run.rng.pick([name, 'shared']),
      services: client.services(SERVICE),
      list: [],
    };
    this.#members.set(application, member);
    member.services.onChange(list => {
      member.list = list;
    });
    void application.perform('discovery', async () => {
      const instance = { id: member.id, address: name };
      const registration = await client.register(SERVICE, instance, { ttl: TTL_SECONDS, signal });
      member.registration = registration;
      registration.onChange(() => {
        member.successor = registration.successor?.address;
      });
    });
  }

  /** Describes each running application that does not see exactly the running ones, or is wrong about its own id. */
  findDisagreements(): string[] {
    const members = [...this.#members].filter(([{ state }]) => state === 'running');
    const expected = members
      .flatMap(([, { registration }]) => (registration?.isThere ? [registration.instance] : []))
      .sort((a, b) => (a.id < b.id ? -1 : 1));
    return members.flatMap(([{ name }, { id, services, registration, list, successor }]) => {
      const owner = expected.find(instance => instance.id === id)?.address;
      const seen = [
        services.isCurrent,
        services.list(),
        list,
        registration?.successor?.address ?? name,
        successor ?? name,
      ];
      const isRight = isDeepStrictEqual(seen, [true, expected, expected, owner, owner]);
      return isRight ? [] : [`${name} (${id}) sees ${JSON.stringify(seen)}, not ${JSON.stringify(expected)}`];
    });
  }
}
