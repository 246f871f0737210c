/* Random documents for the model test, and a model of documents that shares no code with the engine. */
import type { Rng } from '../../../sim/core/rng.ts';

export type Document = { readonly [name: string]: unknown };

/** Every password starts with this, so a search finds it wherever it is stored as plain text. */
export const SECRET_MARK = 'pw-';

const SCALARS = [80, 1.5, true, 'text', '80', '3.10', 'false', 'Привет'];

export function randomSecret(rng: Rng): string {
  return `${SECRET_MARK}${rng.below(1_000_000)}`;
}

/** Some have a `name`. The others begin with the same string, and there are at least two of them. */
export function randomUsers(rng: Rng): { readonly login: string }[] {
  const named = ['ann', 'bob']
    .filter(() => rng.chance(0.6))
    .map(name => ({ name, login: name, quota: rng.below(2) }));
  const absent = rng.below(4);
  const others = ['reader', 'writer', 'backup']
    .filter((_, index) => index !== absent)
    .map(login => ({ host: 'pg', login }));
  const users: { readonly login: string }[] = [];
  for (const user of [...named, ...others]) users.splice(rng.below(users.length + 1), 0, user);
  return users;
}

/** It ends with the login, so it shows whose it is wherever it appears. */
export function passwordOf({ login }: { readonly login: string }, rng: Rng): string {
  return `${randomSecret(rng)}-${login}`;
}

/** The passwords in `users` by login, whether the list is one value or has properties such as `users[0]`. */
export function passwordsOf(document: Document): Record<string, string> {
  const users = Object.entries(document).flatMap(([name, value]) => (name.startsWith('users') ? value : []));
  return Object.fromEntries(
    users.filter(isObject).flatMap(({ login, password }) => (password ? [[login, password]] : [])),
  );
}

/** A document with a random subset of a few names, so that two documents overlap. Only an exact one has nulls. */
export function randomDocument(rng: Rng, isExact: boolean): Document {
  const some = (members: Document): Document =>
    Object.fromEntries(Object.entries(members).filter(() => rng.chance(0.6)));
  const scalar = () => rng.pick(SCALARS);
  const password = () => (rng.chance(0.15) ? '' : randomSecret(rng));
  return {
    size: rng.below(100),
    ...some({
      mode: scalar(),
      hosts: rng.pick([['a'], ['a', 'b', 3]]),
      db: { host: rng.pick(['pg', 'my']), ...some({ password: password(), pool: scalar() }) },
      mail: { port: scalar(), ...some({ password: password() }) },
      users: randomUsers(rng)
        .slice(0, 2)
        .map(user => ({ ...user, password: passwordOf(user, rng) })),
      ...(isExact && {
        proxy: rng.pick([null, {}, 'direct', { host: 'squid' }, { port: scalar() }]),
        labels: { 'example.com/team': scalar(), ...some({ tier: scalar() }) },
      }),
    }),
  };
}

export function isObject(value: unknown): value is Document {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Objects are merged, and any other value replaces what was there. */
export function merged(lower: Document, upper: Document): Document {
  const result = { ...lower };
  for (const [name, value] of Object.entries(upper)) {
    const earlier = lower[name];
    // `set` has made `example.com/team` the only member of `example.com`. A file with that name renames its key.
    if (name.includes('/')) delete result[name.slice(0, name.indexOf('/'))];
    result[name] = isObject(earlier) && isObject(value) ? merged(earlier, value) : value;
  }
  return result;
}

/** A copy without the members at these paths. */
export function without(document: Document, paths: readonly string[], above = ''): Document {
  return Object.fromEntries(
    Object.entries(document)
      .filter(([name]) => !paths.includes(above + name))
      .map(([name, value]) => [name, isObject(value) ? without(value, paths, `${above}${name}/`) : value]),
  );
}

/** The members that are not objects with members, by their paths. */
export function leavesOf(document: Document, above = ''): Map<string, unknown> {
  return new Map(
    Object.entries(document).flatMap(([name, value]) =>
      isObject(value) && Object.keys(value).length > 0
        ? [...leavesOf(value, `${above}${name}/`)]
        : [[above + name, value] as const],
    ),
  );
}

/** The paths of the members that hold a password. */
export function secretPathsOf(document: Document): string[] {
  const secrets = [...leavesOf(document)].filter(([, value]) => JSON.stringify(value).includes(SECRET_MARK));
  return secrets.map(([path]) => path);
}

/** Whether two paths are equal, or one lies below the other. */
export function overlaps(path: string, other: string): boolean {
  return `${path}/`.startsWith(`${other}/`) || `${other}/`.startsWith(`${path}/`);
}
