import assert from 'node:assert/strict';
import type { PlanPreview } from '../../../../cli/console/api.ts';
import type { Row } from '../row.ts';
import type { ConsoleCall } from '../store.ts';
import { rowsOf, type Scene } from './document-scene.ts';

const PREFIX = '/app/';
const SCHEMA = '{"type":"object","additionalProperties":{"type":"object"}}';

/** Stores the document with a policy, and opens the console. `key` and `value` are those of the last leaf. */
async function open(scene: Scene): Promise<{ call: ConsoleCall; key: string; value: string }> {
  await scene.store.client.setPolicy(PREFIX, { keepVersions: 50, sensitive: ['*password'], schema: SCHEMA });
  await scene.put(PREFIX);
  const [path, value] = scene.leaves.at(-1) as [string, string];
  return { call: (await scene.store.console()).call, key: PREFIX + path, value };
}

/** Shows one difference of a plan, and applies it. */
async function applyPlan(call: ConsoleCall, { plan, changes }: PlanPreview): Promise<void> {
  await call('planDiff', { plan, key: changes.at(-1)?.key ?? '', reveal: false });
  await call('applyPlan', { plan, message: '' });
}

// A row calls the routes that the page calls for one action.
export const CONSOLE_ROWS: readonly Row[] = [
  rowsOf('console', 'session, health and keys', ['keys', 'otherRevisions'], async scene => {
    await scene.put(PREFIX);
    const { call, urlOf } = await scene.store.console();
    return async () => {
      await Promise.all([call('session', {}), call('health', {})]);
      let text = '';
      for await (const chunk of (await fetch(urlOf('/api/keys'))).body ?? []) {
        text = text.slice(-20) + Buffer.from(chunk);
        if (text.includes('"listed"')) return;
      }
      assert.fail('the feed has ended');
    };
  }),
  rowsOf('console', 'entry, rules and children', ['valueSize', 'otherKeys', 'otherPolicies'], async scene => {
    const { call, key, value } = await open(scene);
    return async () => {
      assert.equal((await call('entry', { key, reveal: false })).value, value);
      await Promise.all([call('rules', { key }), call('children', { prefix: `${PREFIX}wide/` })]);
    };
  }),
  rowsOf('console', 'search', ['keys', 'otherPolicies'], async scene => {
    const { call, value } = await open(scene);
    return async () =>
      assert.equal((await call('search', { prefix: PREFIX, text: value })).matches.length, 1);
  }),
  rowsOf('console', 'encodeFile, review, save and remove', ['valueSize', 'otherPolicies'], async scene => {
    const { call, value: content } = await open(scene);
    const key = `${PREFIX}wide/new`;
    return async () => {
      const { value } = await call('encodeFile', { base64: btoa(content) });
      await call('review', { key, value, mod: 0, reveal: false });
      const { rev } = await call('save', { key, value, mod: 0, keepLease: false, message: '' });
      await call('remove', { key, mod: rev, message: '' });
    };
  }),
  rowsOf('console', 'history and historyDiff', ['keys', 'otherRevisions'], async scene => {
    const { call } = await open(scene);
    return async () => {
      const [{ key = '', rev = 0 } = {}] = (
        await call('history', { path: PREFIX, isPrefix: true, limit: 50 })
      ).entries;
      await call('historyDiff', { key, rev, reveal: false });
    };
  }),
  rowsOf('console', 'compare and compareValues', ['keys'], async scene => {
    const { call, key } = await open(scene);
    await scene.put('/next/', scene.changedLeaves);
    return async () => {
      const { sides, changes } = await call('compare', { from: PREFIX, fromRev: 0, to: '/next/', toRev: 0 });
      assert(changes.length > 0);
      await call('compareValues', { ...sides, path: key.slice(PREFIX.length), reveal: false });
    };
  }),
  rowsOf('console', 'document, planDocument and applyPlan', ['keys'], async scene => {
    const { call } = await open(scene);
    const name = { prefix: PREFIX, format: 'yaml' };
    return async () => {
      const { text, version } = await call('document', name);
      await applyPlan(
        call,
        await call('planDocument', { ...name, version, text: text.replaceAll(': v', ': vx') }),
      );
    };
  }),
  rowsOf('console', 'planPromote, planRollback and planDiff', ['keys'], async scene => {
    const { call } = await open(scene);
    await scene.put('/next/', scene.changedLeaves);
    return async () => {
      const { rev } = await scene.store.client.ping();
      await applyPlan(
        call,
        await call('planPromote', { source: '/next/', target: PREFIX, exclude: '', prune: true }),
      );
      await applyPlan(call, await call('planRollback', { path: PREFIX, isPrefix: true, rev }));
    };
  }),
  rowsOf('console', 'reviewPolicy, savePolicy and violations', ['keys'], async scene => {
    const { call } = await open(scene);
    return async run => {
      const [{ etag = '' } = {}] = (await call('session', {})).policies;
      const schema = JSON.stringify({ ...JSON.parse(SCHEMA), title: `run ${run}` });
      const edit = { prefix: PREFIX, etag, keepVersions: '50', sensitive: '*password', schema };
      await call('reviewPolicy', edit);
      await call('savePolicy', edit);
      assert.deepEqual(await call('violations', { prefix: PREFIX }), { violations: [] });
    };
  }),
].flat();
