/* The writers of the model test. Each makes one random change, and says what it was allowed to change. */

import { isDeepStrictEqual } from 'node:util';
import { expect } from 'chai';
import { Identity } from '../../../client/age/identity.ts';
import { createToken } from '../../../client/tooling/apply/tokens.ts';
import { applyAround } from './apply.ts';
import {
  type Document,
  isObject,
  leavesOf,
  merged,
  passwordOf,
  passwordsOf,
  randomDocument,
  randomSecret,
  randomUsers,
} from './documents.ts';
import { renderedDocument } from './readers.ts';
import { CANARY, COMMON, LAYERS, type Observation, PRODUCTION, SPRING, type Team } from './team.ts';

export interface Change {
  readonly isQuiet: boolean;
  /** The full paths of the members that it may have changed. A layer without its last slash stands for all of it. */
  readonly named: readonly string[];
  /** The secrets that were moved or removed on request. */
  readonly released?: readonly string[];
  /** For an exact layer: the documents that it may now be. */
  readonly expected?: readonly Document[];
  /** A promotion has shown members of the lowest layer that the canary did not see. */
  readonly hasUncovered?: boolean;
}

type Writer = (team: Team, layer: string, before: Observation) => Promise<Change>;

/** After this note, a layer has more than the imported file. */
const KEPT_SECRET_NOTE = /the stored secrets? stays? in/;

const whole = (layer: string): string[] => [layer.slice(0, -1)];
const flagIf = (isGiven: boolean, ...flag: string[]): string[] => (isGiven ? flag : []);

/** The full paths at which two documents differ. With `isPartial`, those that only `before` has do not count. */
function differences(layer: string, before: Document, after: Document, isPartial = false): string[] {
  const [old, next] = [leavesOf(before), leavesOf(after)];
  const paths = new Set([...next.keys(), ...(isPartial ? [] : old.keys())]);
  return [...paths]
    .filter(path => !isDeepStrictEqual(old.get(path), next.get(path)))
    .map(path => layer + path);
}

/** The random files have real passwords, so a warning that one replaces a stored secret excuses nothing. */
async function runImport(team: Team, layer: string, document: Document, flags: readonly string[]) {
  const file = team.write('json', JSON.stringify(document));
  const outcome = await team.change('import', file, '--prefix', layer, ...flags);
  const hasWarning = /warning: (?!the text of the file replaces)/.test(outcome.err);
  return { ...outcome, isQuiet: outcome.status === 0 && !hasWarning };
}

const importFile: Writer = async (team, layer, before) => {
  const { rng } = team;
  const document = randomDocument(rng, team.isExact);
  const prunes = rng.chance(0.3);
  const { status, err, isQuiet } = await runImport(team, layer, document, [
    ...flagIf(prunes, '--prune'),
    ...flagIf(rng.chance(0.5), '--identity', team.identity),
  ]);
  expect(status, err).to.equal(0);
  const named = prunes ? whole(layer) : [...leavesOf(document).keys()].map(path => layer + path);
  if (KEPT_SECRET_NOTE.test(err)) return { isQuiet, named };
  return { isQuiet, named, expected: [prunes ? document : merged(before.document, document)] };
};

/** Two imports at once must succeed, one after the other. */
const importConcurrently: Writer = async (team, layer, before) => {
  const [first, second] = [randomDocument(team.rng, team.isExact), randomDocument(team.rng, team.isExact)];
  const prunes = team.isExact && team.rng.chance(0.5);
  const outcomes = await Promise.all(
    [first, second].map(document => runImport(team, layer, document, flagIf(prunes, '--prune'))),
  );
  for (const { status, err } of outcomes) expect(status, err).to.equal(0);
  const inOrder = (a: Document, b: Document) => (prunes ? b : merged(merged(before.document, a), b));
  return {
    isQuiet: outcomes.every(({ isQuiet }) => isQuiet),
    named: prunes ? whole(layer) : [first, second].flatMap(document => differences(layer, {}, document)),
    ...(!outcomes.some(({ err }) => KEPT_SECRET_NOTE.test(err)) && {
      expected: [inOrder(first, second), inOrder(second, first)],
    }),
  };
};

/** A file without passwords reorders, adds and removes the items of a list, both as JSON and as properties. */
const rearrangeList: Writer = async (team, layer) => {
  const { rng } = team;
  const old = randomUsers(rng).map(user => ({ ...user, password: passwordOf(user, rng) }));
  const blank = rng.pick([{ password: '' }, {}]);
  const next = randomUsers(rng).map(user => ({ ...user, ...blank }));
  const staying = old.filter(({ login }) => next.some(user => user.login === login));
  // In properties, an item that is replaced in place cannot be told from an edited one.
  const isInPlace =
    next.length >= old.length && staying.every(user => next[old.indexOf(user)]?.login === user.login);
  const edited = old.flatMap((user, index) =>
    isInPlace && !staying.includes(user) ? { ...next[index], password: user.password } : [],
  );
  const importUsers = (prefix: string, users: readonly Document[]) => {
    if (prefix !== SPRING) return runImport(team, prefix, { users }, []);
    const lines = users.flatMap((user, index) =>
      Object.entries(user).map(([name, text]) => `users[${index}].${name}=${text}`),
    );
    return team.change('import', team.write('properties', lines.join('\n')), '--prefix', prefix, '--prune');
  };
  for (const prefix of [layer, SPRING]) {
    await importUsers(prefix, old);
    const { err } = await importUsers(prefix, next);
    const matched = prefix === SPRING ? [...staying, ...edited] : staying;
    const isRefused = matched.length < old.length && next.length > staying.length;
    expect(err.includes('while a new item has no secret'), err).to.equal(isRefused);
    const kept = isRefused ? old : matched;
    expect(passwordsOf((await team.observe(prefix)).document), prefix).to.deep.equal(
      passwordsOf({ users: kept }),
    );
    if (isRefused) continue;
    expect(err.includes('drops the secret'), err).to.equal(kept.length < old.length);
    expect(err.includes('leaves the secret'), err).to.equal(kept.length > staying.length);
    expect(err).not.to.match(/replaces|recipients/);
  }
  // Its warnings are checked above, and excuse no other change.
  return { isQuiet: true, named: [`${layer}users`] };
};

const edit: Writer = async (team, layer, { document, stored }) => {
  const { rng } = team;
  const { db, ...withoutDb } = document;
  const { password, ...publicDb } = isObject(db) ? db : {};
  const edited = rng.pick([
    { ...document, size: rng.below(100) },
    merged(document, { mail: { password: randomSecret(rng) } }),
    { ...withoutDb, size: 0 },
    { ...document, db: { ...publicDb, host: 'renamed', ...(password !== undefined && { login: password }) } },
  ]);
  team.setEditor(JSON.stringify(edited));
  const { isQuiet } = await team.change(
    'edit',
    layer,
    '--format=json',
    '--reveal',
    '--identity',
    team.identity,
  );
  // This editor also changes the spelling of a number such as 3.10.
  const respelled = [...leavesOf(document)].flatMap(([path, value]) =>
    typeof value === 'number' && String(value) !== stored.get(path) ? layer + path : [],
  );
  return { isQuiet, named: [...differences(layer, document, edited), ...respelled], expected: [edited] };
};

const set: Writer = async (team, layer) => {
  const [path, value] = team.rng.pick([
    ['db/password', randomSecret(team.rng)],
    ['db/pool', '25'],
    ['mode', '7'],
    ...(team.isExact
      ? [
          ['labels/example.com/team', 'pay'],
          ['proxy/host', 'haproxy'],
        ]
      : []),
  ] as [string, string][]);
  const { isQuiet } = await team.change('set', layer + path, value);
  return { isQuiet, named: [layer + path] };
};

/** Readers get the secret of a token that is pasted into `set`. */
const setToken: Writer = async (team, layer) => {
  const [key, secret] = [`${layer}db/password`, randomSecret(team.rng)];
  const { recipients = [] } = (await team.client.policies()).find(({ prefix }) => prefix === layer) ?? {};
  const { isQuiet } = await team.change('set', key, await createToken(secret, recipients, false));
  const stored = (await team.client.get(key)).value ?? '';
  expect(await new Identity(team.identity).decrypt(key, stored)).to.equal(secret);
  return { isQuiet, named: [key] };
};

const update: Writer = async (team, layer) => {
  const values = new Map([
    ['mail/password', randomSecret(team.rng)],
    ['hosts', team.rng.pick([null, '["c"]'])],
  ]);
  team.log.push(`planUpdate ${layer} ${JSON.stringify([...values])}`);
  const plan = await team.client.planUpdate(layer, values);
  await plan.apply();
  return { isQuiet: (plan.hidden ?? []).length === 0, named: [...values.keys()].map(path => layer + path) };
};

const move: Writer = async (team, layer) => {
  const name = team.rng.pick(['db', 'mail', 'labels']);
  const [from, to] = [layer + name, team.rng.pick(LAYERS.filter(other => other !== layer)) + name];
  const { isQuiet } = await team.change('move', `${from}/`, `${to}/`, '--overwrite');
  return { isQuiet, named: [from, to], released: [from] };
};

function secretFlags(team: Team): string[] {
  return flagIf(team.rng.chance(0.7), '--include-encrypted', '--identity', team.identity);
}

/** What the canary instances see must be what all see after the promotion. */
const promote: Writer = async team => {
  const canary = await team.observe(CANARY);
  const trial = await renderedDocument(team, LAYERS);
  const { isQuiet } = await team.change('promote', CANARY, PRODUCTION, '--yes', ...secretFlags(team));
  if (isQuiet && canary.stored.size > 0)
    expect(await renderedDocument(team, [COMMON, PRODUCTION]), 'the promoted layers').to.deep.equal(trial);
  if (team.rng.chance(0.5)) await team.change('remove', CANARY, '--prefix');
  const named = [...differences(PRODUCTION, {}, canary.document), ...whole(CANARY)];
  return { isQuiet, named, released: whole(CANARY) };
};

/** The canary's object replaces a null or a scalar in production, which has hidden the object of the lowest layer. */
const promoteOverValue: Writer = async (team, layer, before) => {
  if (!team.isExact) return promote(team, layer, before);
  const proxies = [{ host: 'squid' }, team.rng.pick([null, 'direct']), { port: 3128 }];
  await team.change('remove', CANARY, '--prefix');
  for (const [index, prefix] of LAYERS.entries())
    await runImport(team, prefix, { proxy: proxies[index] }, []);
  const change = await promote(team, layer, before);
  const { proxy } = await renderedDocument(team, [COMMON, PRODUCTION]);
  const named = [...change.named, ...LAYERS.map(prefix => `${prefix}proxy`)];
  return { ...change, named, hasUncovered: isObject(proxy) && proxy.host === 'squid' };
};

/** An import is undone at once. */
const rollBack: Writer = async (team, layer, before) => {
  const { rev } = await team.client.ping();
  const imported = await importFile(team, layer, before);
  const flags = team.rng.chance(0.4) ? ['--include-encrypted'] : secretFlags(team);
  const { isQuiet } = await team.change('rollback', layer, `--rev=${rev}`, '--yes', ...flags);
  return { isQuiet: isQuiet && imported.isQuiet, named: imported.named, expected: [before.document] };
};

const rotate: Writer = async (team, layer, { document, stored }) => {
  await team.client.setPolicy(layer, { recipients: team.chooseRecipients(layer) });
  const { status, err, isQuiet } = await team.change('secrets', 'rotate', layer, '--identity', team.identity);
  const encrypted = [...stored].filter(([, value]) => value.includes('BEGIN AGE'));
  if (encrypted.length > 0) expect(status, err).to.equal(0);
  return { isQuiet, named: encrypted.map(([path]) => layer + path), expected: [document] };
};

const apply: Writer = async (team, layer) => {
  const other = team.rng.pick([importFile, edit, set, update, rollBack, rotate]);
  const document = await applyAround(team, layer, async () => other(team, layer, await team.observe(layer)));
  return { isQuiet: true, named: whole(layer), released: whole(layer), expected: [document] };
};

export const WRITERS = {
  apply,
  importFile,
  importConcurrently,
  rearrangeList,
  edit,
  set,
  setToken,
  update,
  move,
  promote,
  promoteOverValue,
  rollBack,
  rotate,
};
