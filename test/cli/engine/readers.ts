/* The readers of the model test. */
import { isDeepStrictEqual } from 'node:util';
import { expect } from 'chai';
import { parse } from 'yaml';
import { type Document, isObject, leavesOf } from './documents.ts';
import type { Team } from './team.ts';

const SETTINGS = {
  size: '',
  mode: '',
  db: { host: '', password: '', pool: '' },
  mail: { port: '', password: '' },
};

/** A writer may leave any layer empty. */
const optional = (prefix: string): string => `optional:${prefix}`;

export async function renderedDocument(team: Team, layers: readonly string[]): Promise<Document> {
  const { status, out, err } = await team.run(
    'render',
    ...layers.map(optional),
    '--format=json',
    '--identity',
    team.identity,
  );
  expect(status, err).to.equal(0);
  return JSON.parse(out);
}

/** Replaces each text by the member at its place, if the text spells that member. Any other text stays, and so differs. */
function typedLike(
  members: Record<string, unknown>,
  texts: Record<string, unknown>,
): Record<string, unknown> {
  const spells = (text: unknown, member: unknown): boolean =>
    typeof member !== 'string' && isDeepStrictEqual(parse(String(text)), member);
  return Object.fromEntries(
    Object.entries(texts).map(([name, text]) => [name, spells(text, members[name]) ? members[name] : text]),
  );
}

/** Checks that `render`, `env` and `settings` see the same members, unless one of them warns. */
export async function expectReadersToAgree(team: Team, layers: readonly string[]): Promise<void> {
  const document = await renderedDocument(team, layers);
  const yaml = await team.run(
    'render',
    ...layers.map(optional),
    '--format=yaml',
    '--identity',
    team.identity,
  );
  expect(parse(yaml.out), 'render as YAML').to.deep.equal(document);

  const leaves = [...leavesOf(document)].filter(([, value]) => value !== null && !isObject(value));
  const env = await team.run('env', ...layers.map(optional), '--json', '--identity', team.identity);
  expect(env.status, env.err).to.equal(0);
  const variables = Object.fromEntries(
    leaves.map(([path, value]) => [path.toUpperCase().replace(/\W/g, '_'), value]),
  );
  if (env.isQuiet) expect(typedLike(variables, JSON.parse(env.out)), 'env').to.deep.equal(variables);

  await using application = team.application();
  const settings = application.settings(layers.map(optional), SETTINGS);
  await settings.$ready;
  const { size, mode, db, mail } = settings;
  const all = Object.fromEntries(leaves);
  const members = Object.fromEntries(
    [...leavesOf(SETTINGS)].map(([path, text]) => [path, all[path] ?? text]),
  );
  const texts = Object.fromEntries(leavesOf({ size, mode, db, mail }));
  expect(typedLike(members, texts), 'settings').to.deep.equal(members);
}
