import { randomUUID } from 'node:crypto';
import type { ChangePlan, Client, HistoryEvent, Policy } from '../../client/client.ts';
import type { PageReply } from '../../client/results.ts';
import { isSensitive } from '../../src/document/sensitive.ts';
import { describePosition, findJsonFault } from '../../src/text/json-fault.ts';
import { encodeBinaryValue } from '../../src/wire/binary-value.ts';
import { rejectRequest } from '../../src/wire/errors.ts';
import { FEATURE_LEVEL } from '../../src/wire/feature-levels.ts';
import { isLargeValue } from '../../src/wire/fields.ts';
import { escapeInvisible, truncateText } from '../../src/wire/text.ts';
import { policiesOf } from '../changes/sensitive.ts';
import { findViolations, type PlannedWrite } from '../changes/violations.ts';
import { reportHealth } from '../cluster/status.ts';
import type { ConsoleApi, HistoryEntry, PolicyView, Target } from './api.ts';
import { diffOf, displayValue, listedDiffs, type ValueChange } from './diffs.ts';
import { readPermissions } from './permissions.ts';
import { typeOfValue } from './value-type.ts';

const MAX_CHILDREN = 200;
const MAX_PREVIEW_CHARS = 200;
/** Rollback plans wait here until the user confirms them. The oldest is dropped first. */
const MAX_PLANS = 16;
/** Numbers of revisions. */
const HISTORY_WINDOWS = [64, 512, 4_096];

/** Implements the console's API with the client library, so the cluster checks the permissions of each request. */
export function createBackend(currentClient: () => Client): ConsoleApi {
  const plans = new Map<string, { readonly base: string; readonly plan: ChangePlan }>();
  const planOf = (id: string) =>
    plans.get(id) ?? rejectRequest('BAD_REQUEST', 'this rollback has expired: start it again');

  /** Call it after reading the values, so that it knows every policy that is older than they are. */
  const sensitivity = async () => {
    const policies = await policiesOf(currentClient());
    return (key: string, ...values: (string | null)[]) => isSensitive(policies, key, ...values);
  };
  const maskedDiff = async (key: string, change: ValueChange, reveal: boolean) =>
    diffOf(change, !reveal && (await sensitivity())(key, change.before, change.after));

  return {
    async session() {
      const client = currentClient();
      const [permissions, { level = 0 }, policies] = await Promise.all([
        readPermissions(client),
        client.status(),
        policiesOf(client),
      ]);
      return {
        ...permissions,
        supportsMessages: level >= FEATURE_LEVEL.policies,
        supportsRollback: level >= FEATURE_LEVEL.policies,
        policies: policies.map(viewOf),
      };
    },

    health: () => reportHealth(currentClient()),

    async entry({ key, reveal }) {
      const { rev, value, create, mod, version, lease } = await currentClient().get(key);
      const isSensitive = (await sensitivity())(key, value);
      const shown = isSensitive && !reveal ? null : value;
      return { rev, value: shown, isSensitive, create, mod, version, lease: lease?.toString() };
    },

    async children({ prefix }) {
      const fields = { prefix, depth: 1, values: true, limit: MAX_CHILDREN };
      const { entries = [], next } = (await currentClient().request('list', fields)) as PageReply;
      const isMasked = await sensitivity();
      const children = entries.map(({ key, value, lease }) => ({
        path: key,
        isPrefix: value === null,
        preview: value === null || isMasked(key, value) ? null : previewOf(value),
        isLeased: lease !== undefined,
      }));
      return { children, hasMore: next !== null };
    },

    async history({ limit, ...target }) {
      const events = await latestEvents(currentClient(), target, limit + 1);
      const isMasked = await sensitivity();
      const listedDiff = listedDiffs();
      const entries = events.slice(0, limit).map((event): HistoryEntry => {
        const { key, rev, time, user, message } = event;
        const type = event.type === 'remove' ? 'removed' : event.version === 1 ? 'added' : 'changed';
        const change = changeOf(event);
        const diff = listedDiff(change, isMasked(key, change.before, change.after));
        return { key, rev, time, user, message, type, diff };
      });
      return { entries, hasMore: events.length > limit };
    },

    async historyDiff({ key, rev, reveal }) {
      const { events } = await currentClient().history(key, { from: rev });
      const event = events.findLast(candidate => candidate.rev === rev);
      if (event === undefined)
        rejectRequest('COMPACTED', `revision ${rev} of this key is no longer retained`);
      return maskedDiff(key, changeOf(event), reveal);
    },

    encodeFile: async ({ base64 }) => ({ value: encodeBinaryValue(Buffer.from(base64, 'base64')) }),

    async review({ key, value, mod, reveal }) {
      const current = await currentClient().get(key);
      if (current.mod !== mod)
        rejectRequest('CONFLICT', `the key has mod revision ${current.mod}, expected ${mod}`);
      const diff = await maskedDiff(key, { before: current.value, after: value }, reveal);
      const rejections = await rejectionsOf(currentClient(), [{ key, value }]);
      return { diff, typeChange: typeChangeOf(current.value, value), rejections };
    },

    async save({ key, value, mod, keepLease, message }) {
      // etcd clients can write values above the usual limit, and these must be editable too.
      const large = isLargeValue(value);
      const fields = { key, value, ...writeOptions(mod, message), ...(keepLease && { keep: 'lease' }) };
      return { rev: (await currentClient().request('set', large ? { ...fields, large } : fields)).rev };
    },

    async remove({ key, mod, message }) {
      return { rev: (await currentClient().remove(key, writeOptions(mod, message))).rev };
    },

    async planRollback({ path: base, isPrefix, rev }) {
      const plan = await currentClient().planRollback(isPrefix ? base : { key: base }, rev);
      const isMasked = await sensitivity();
      const id = randomUUID();
      plans.set(id, { base, plan });
      for (const oldId of [...plans.keys()].slice(0, -MAX_PLANS)) plans.delete(oldId);
      const listedDiff = listedDiffs();
      const changes = plan.differences.map(difference => {
        const key = base + difference.path;
        return {
          key,
          type: difference.type,
          diff: listedDiff(difference, isMasked(key, difference.before, difference.after)),
        };
      });
      const writes = plan.differences.map(({ path, after }) => ({ key: base + path, value: after }));
      const rejections = await rejectionsOf(currentClient(), writes);
      return { plan: id, changes, leasedKeys: plan.leased.length, rejections };
    },

    async rollbackDiff({ plan: id, key, reveal }) {
      const { base, plan } = planOf(id);
      const difference = plan.differences.find(({ path }) => base + path === key);
      if (difference === undefined) rejectRequest('BAD_REQUEST', 'this rollback does not change the key');
      return maskedDiff(key, difference, reveal);
    },

    async applyRollback({ plan: id, message }) {
      const { rev } = await planOf(id).plan.apply(message === '' ? {} : { message });
      plans.delete(id);
      return { rev };
    },
  };
}

/** Every write is conditional, so it cannot overwrite a change that the user has not seen. */
function writeOptions(mod: number, message: string) {
  return { if: mod === 0 ? { absent: true as const } : { mod }, ...(message !== '' && { message }) };
}

function changeOf(event: HistoryEvent): ValueChange {
  return { before: event.prev?.value ?? null, after: event.type === 'set' ? event.value : null };
}

/**
 * The last `count` changes of a target, newest first. Nodes list changes oldest first, so a prefix is first searched in
 * the latest revisions only.
 */
async function latestEvents(
  client: Client,
  { path, isPrefix }: Target,
  count: number,
): Promise<HistoryEvent[]> {
  const { rev } = await client.ping();
  const starts = isPrefix ? HISTORY_WINDOWS.map(revisions => rev - revisions).filter(from => from > 1) : [];
  let events: HistoryEvent[] = [];
  for (const from of [...starts, 1]) {
    events = [];
    for await (const change of client.changes(isPrefix ? path : { key: path }, { from })) {
      if (change.type !== 'set' && change.type !== 'remove') continue;
      events.push(change);
      if (events.length === 2 * count) events = events.slice(count);
    }
    if (events.length >= count) break;
  }
  // The sort is stable, so the keys of one revision stay in order.
  return events.slice(-count).sort((a, b) => b.rev - a.rev);
}

/** Why the cluster would reject these values. The reasons never quote a value. */
async function rejectionsOf(client: Client, entries: readonly PlannedWrite[]): Promise<string[]> {
  const violations = await findViolations(client, () => entries);
  return violations.map(({ key, reason, rule }) => `${escapeInvisible(key)} ${reason} (rule "${rule}")`);
}

function typeChangeOf(before: string | null, after: string): string | undefined {
  const [from, to] = [typeOfValue(before ?? after), typeOfValue(after)];
  if (from === to) return undefined;
  const fault = from.includes('JSON') && to === 'text' ? findJsonFault(after) : undefined;
  const hint =
    fault === undefined ? '' : ` (invalid JSON at ${describePosition(after, fault.at)}: ${fault.reason})`;
  return `from ${from} to ${to}${hint}`;
}

function previewOf(value: string): string {
  return truncateText(displayValue(value), MAX_PREVIEW_CHARS).replace(/\r?\n\s*/g, ' ');
}

function viewOf({ prefix, keepVersions, sensitive = [], schema }: Policy): PolicyView {
  return { prefix, keepVersions, sensitive, schema };
}
