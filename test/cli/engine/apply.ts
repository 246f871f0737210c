/* `apply` in the model test: two runs, with another writer's change between them. */
import { isDeepStrictEqual } from 'node:util';
import { expect } from 'chai';
import { stringify } from 'yaml';
import { createToken } from '../../../client/tooling/apply/tokens.ts';
import { type Document, isObject, leavesOf, randomDocument } from './documents.ts';
import type { Team } from './team.ts';

/** Returns the document of the last run. */
export async function applyAround(
  team: Team,
  layer: string,
  changeStore: () => Promise<unknown>,
): Promise<Document> {
  const [first, second] = [documentOf(team), documentOf(team)];
  await expectApplied(team, layer, first, [await writeFiles(team, layer, first), '--overwrite']);
  const applied = await team.observe(layer);
  if (team.rng.chance(0.7)) await changeStore();
  const changed = await team.observe(layer);

  const file = await writeFiles(team, layer, second);
  const { rev } = await team.client.ping();
  const { status, err } = await team.change('apply', file);
  if (undoesChange(first, changed.document, second)) expect(status, 'a run that undoes a change').to.equal(1);
  else expect(status, err).to.be.oneOf(isDeepStrictEqual(applied.stored, changed.stored) ? [0] : [0, 1]);
  if (status === 1) expect(await team.client.ping(), 'after a stop').to.include({ rev });
  const out = await expectApplied(team, layer, second, status === 1 ? [file, '--overwrite'] : [file]);
  if (status === 0) expect(out, 'a second run').to.include('nothing was written');
  return second;
}

/** `apply` takes no blank password. */
function documentOf({ rng, isExact }: Team): Document {
  const json = JSON.stringify(randomDocument(rng, isExact));
  return JSON.parse(json, (name, value) => (name === 'password' && value === '' ? undefined : value));
}

/** Whether a member in the store is neither as it was applied nor as the next file has it. */
function undoesChange(applied: Document, stored: Document, next: Document): boolean {
  // Types are left out, since that of a key from `set` is a guess.
  const textAt = (document: Document, path: string) => {
    const value = leavesOf(document).get(path);
    return isObject(value) ? undefined : JSON.stringify(value === '3.10' ? 3.1 : value)?.replaceAll('"', '');
  };
  return [...leavesOf(applied).keys(), ...leavesOf(stored).keys()].some(path =>
    [applied, next].every(document => textAt(document, path) !== textAt(stored, path)),
  );
}

async function expectApplied(team: Team, layer: string, document: Document, flags: readonly string[]) {
  const { status, out, err } = await team.change('apply', ...flags);
  const undone = /^(.* (in|from) the store.*\n)+.* --overwrite undoes these changes\n/;
  expect({ status, err: err.replace(undone, '') }).to.deep.equal({ status: 0, err: '' });
  const observed = await team.observe(layer);
  expect(JSON.stringify(observed.document), 'the members in their order').to.equal(JSON.stringify(document));
  expect(observed.unprotected).to.deep.equal([]);
  return out;
}

/** Writes the files for a document and the layer's current policy. Returns the flag that names them. */
async function writeFiles(team: Team, layer: string, document: Document): Promise<string> {
  const policy = (await team.client.policies()).find(({ prefix }) => prefix === layer);
  const { schema, partial, encrypt, recipients = [] } = policy ?? {};
  let json = JSON.stringify(document);
  for (const [, password = ''] of json.matchAll(/"password":"(.*?)"/g))
    json = json.replace(`"${password}"`, `"${await createToken(password, recipients, false)}"`);
  const file = team.rng.chance(0.5)
    ? team.write('json', json)
    : team.write('yaml', stringify(JSON.parse(json)));
  const settings = { file, schema: schema && team.write('json', schema), partial, encrypt, recipients };
  // Each layer has a manifest of its own, and so a name of its own.
  return `--file=${team.write('yaml', stringify({ name: layer, layers: { [layer]: settings } }))}`;
}
