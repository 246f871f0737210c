import type { Client, Condition, HistoryEvent } from '../../client/client.ts';
import { planPromote } from '../../client/config/promote.ts';
import { planRollback } from '../../client/config/rollback.ts';
import { ignoring } from '../../client/errors.ts';
import { describeKey } from '../../client/tooling/read/reader.ts';
import { ONLY_MARK } from '../../client/views/layer-names.ts';
import { baseKeyOf, parseBase } from '../../config/document/base.ts';
import { hasOutlineName } from '../../config/document/listing.ts';
import { isOutline } from '../../config/engine/read.ts';
import { mayHoldCiphertext } from '../../config/engine/secrets.ts';
import { encodeBinaryValue } from '../../src/wire/binary-value.ts';
import { rejectRequest } from '../../src/wire/errors.ts';
import { isLargeValue } from '../../src/wire/fields.ts';
import { truncateText } from '../../src/wire/text.ts';
import { reportHealth } from '../health/health-report.ts';
import { keyPrefix } from '../options/prefix.ts';
import { sendRequest } from '../program/command-context.ts';
import { reviewKeys, writeKeys } from '../review/key-writes.ts';
import { describeOutlines } from '../review/outline-diff.ts';
import { policiesOf, readingPoliciesOf, validatingPoliciesOf } from '../review/policies.ts';
import type { Masking } from '../review/sensitive.ts';
import { findViolations } from '../review/violations.ts';
import type { ConsoleApi, HistoryEntry, Target } from './api.ts';
import { applySourceOf, applyWarningsOf } from './applied-layers.ts';
import { compare, compareValues } from './comparison.ts';
import { diffOf, displayValue, listedDiffs, type ValueChange } from './diffs.ts';
import { openDocument, planDocumentEdit } from './documents.ts';
import { rulesOf } from './key-rules.ts';
import { describeViolations, readMasking, rethrowMasked } from './masks.ts';
import { PendingPlans } from './pending-plans.ts';
import { readPermissions, withRecordsLast } from './permissions.ts';
import { reviewPolicy, savePolicy, viewOf } from './policy-edits.ts';
import { remarksOf } from './remarks.ts';
import { parsePatternField } from './request-fields.ts';
import { typeChangeOf } from './type-changes.ts';
import { searchValues } from './value-search.ts';

const MAX_CHILDREN = 200;
const MAX_PREVIEW_CHARS = 200;
/** How many of the latest revisions to search for changes of a prefix. Each size is tried until enough are found. */
const HISTORY_WINDOWS = [64, 512, 4_096];

/** Implements the console's API with the client library, so the cluster checks the permissions of each request. */
export function createBackend(currentClient: () => Client, clusterName?: string): ConsoleApi {
  const plans = new PendingPlans(currentClient);
  const planDiff: ConsoleApi['planDiff'] = ({ plan, key, reveal }) => plans.diff(plan, key, reveal);
  const applyPlan: ConsoleApi['applyPlan'] = ({ plan, message }) => plans.apply(plan, message);
  const sensitivity = (prefix: string) => readMasking(currentClient(), [prefix]);
  const maskedDiff = async (key: string, change: ValueChange, reveal: boolean) =>
    diffOf(change, !reveal && (await sensitivity(key))(key, change.before, change.after));
  // Mask the errors of writes: a schema rule that spans keys can report on another key's sensitive value.
  const revisionOf = (write: Promise<{ readonly rev: number }>) =>
    write.then(
      ({ rev }) => ({ rev }),
      error => rethrowMasked(currentClient(), error),
    );

  return {
    async session() {
      const client = currentClient();
      const [{ user, readable, writable, hasAllPermissions }, { cluster }, policies] = await Promise.all([
        readPermissions(client),
        client.status(),
        policiesOf(client),
      ]);
      return {
        user,
        readable: withRecordsLast(readable),
        writable: withRecordsLast(writable),
        cluster: clusterName ?? cluster,
        isClusterNamed: clusterName !== undefined,
        canSetPolicies: hasAllPermissions,
        policies: policies.map(viewOf),
      };
    },

    health: () => reportHealth(currentClient()),

    async entry({ key, reveal }) {
      const { rev, value, create, mod, version, lease } = await currentClient().get(key);
      const isSensitive = (await sensitivity(key))(key, value);
      const shown = isSensitive && !reveal ? null : value;
      const type = (await describeKey(currentClient(), key)).isString && { isString: true };
      const encryption = mayHoldCiphertext(value) && { isEncrypted: true };
      return {
        rev,
        value: shown,
        isSensitive,
        ...encryption,
        ...type,
        create,
        mod,
        version,
        lease: lease?.toString(),
        source: lease === undefined ? await applySourceOf(currentClient(), key) : undefined,
      };
    },

    rules: async ({ key }) =>
      rulesOf(
        await readingPoliciesOf(currentClient(), [key]),
        key,
        (await describeKey(currentClient(), key)).shapeIn,
      ),

    async children({ prefix }) {
      const fields = { prefix, depth: 1, values: true, limit: MAX_CHILDREN };
      const { entries = [], next } = await sendRequest({ client: currentClient() }, 'list', fields);
      const isMasked = await sensitivity(prefix);
      const children = entries
        .filter(({ key, value }) => !isOutline(key, value))
        .map(({ key, value, lease }) => ({
          path: key,
          isPrefix: value === null,
          preview: value === null || isMasked(key, value) ? null : previewOf(value),
          isEncrypted: mayHoldCiphertext(value),
          isLeased: lease !== undefined,
        }));
      return { children, hasMore: next !== null };
    },

    async base({ prefix }) {
      // The key may be too long to exist.
      const entry = await currentClient().get(baseKeyOf(prefix)).catch(ignoring('DENIED', 'BAD_REQUEST'));
      return { base: parseBase(prefix, entry?.value) };
    },

    search: ({ prefix, text }) => searchValues(currentClient(), prefix, text),

    document: name => openDocument(currentClient(), name),

    async history({ limit, ...target }) {
      const events = await latestEvents(currentClient(), target, limit + 1);
      const isMasked = await sensitivity(target.path);
      const listedDiff = listedDiffs();
      const outlines = target.isPrefix
        ? await outlinesByRevision(currentClient(), events, isMasked)
        : undefined;
      const entries = events.slice(0, limit).map((event): HistoryEntry => {
        const { key, rev, time, user, message } = event;
        const type = event.type === 'remove' ? 'removed' : event.version === 1 ? 'added' : 'changed';
        const change = changeOf(event);
        const diff = listedDiff(change, isMasked(key, change.before, change.after));
        return { key, rev, time, user, message, type, diff, members: outlines?.get(rev)?.get(key) };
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
      const policies = await validatingPoliciesOf(currentClient(), key);
      const violations = await findViolations(currentClient(), policies, [{ key, value }]);
      const rejections = await describeViolations(currentClient(), violations);
      const { isString } = await describeKey(currentClient(), key);
      const reviewing = reviewKeys(currentClient(), 'set', { key, value });
      const { refusals, warnings } = await remarksOf(reviewing.then(({ succeeded }) => succeeded));
      rejections.push(...refusals);
      if (current.lease === undefined)
        warnings.push(...(await applyWarningsOf(currentClient(), new Map([[key, value]]))));
      return {
        diff,
        typeChange: typeChangeOf({ before: current.value, after: value }, isString, isString),
        rejections,
        ...(warnings.length > 0 && { warnings }),
      };
    },

    async save({ key, value, mod, keepLease, message }) {
      // etcd clients can write values above the usual limit, and these must be editable too.
      const large = isLargeValue(value);
      const fields = {
        key,
        value,
        ...writeOptions(mod, message),
        ...(keepLease && { keep: 'lease' as const }),
      };
      const writing = writeKeys({ client: currentClient() }, 'set', large ? { ...fields, large } : fields);
      return revisionOf(writing.then(({ reply }) => reply));
    },

    async reviewRemoval({ key }) {
      const { lease } = await currentClient().get(key);
      return {
        warnings: lease === undefined ? await applyWarningsOf(currentClient(), new Map([[key, null]])) : [],
      };
    },

    remove({ key, mod, message }) {
      const fields = { key, ...writeOptions(mod, message) };
      const writing = writeKeys({ client: currentClient() }, 'remove', fields);
      return revisionOf(writing.then(({ reply }) => reply));
    },

    compare: sides => compare(currentClient(), sides),

    compareValues: ({ path, reveal, ...sides }) => compareValues(currentClient(), sides, path, reveal),

    async planRollback({ path, isPrefix, rev }) {
      // The page names stored keys, so a prefix that begins with the mark must not lose it.
      const isAlone = path.startsWith(ONLY_MARK);
      const planned = await planRollback(currentClient(), isPrefix ? path : { key: path }, rev, {}, isAlone);
      return plans.add({ ...planned, target: path, source: path });
    },

    async planPromote({ prune, ...request }) {
      const [source, target] = [keyPrefix(request.source), keyPrefix(request.target)];
      const exclude = parsePatternField('the list of excluded keys', request.exclude, [source, target]);
      const planned = await planPromote(currentClient(), source, target, { exclude, prune });
      return plans.add({ ...planned, target, source });
    },

    planDocument: async edit => plans.add(await planDocumentEdit(currentClient(), edit)),

    planDiff,
    applyPlan,

    async violations({ prefix }) {
      const client = currentClient();
      return { violations: await describeViolations(client, await client.validate(prefix)) };
    },

    reviewPolicy: edit => reviewPolicy(currentClient(), edit),

    savePolicy: edit => savePolicy(currentClient(), edit),
  };
}

/** Every write is conditional, so it cannot overwrite a change that the user has not seen. */
function writeOptions(mod: number, message: string): { if: Condition; message?: string } {
  const condition: Condition = mod === 0 ? { absent: true } : { mod };
  return message === '' ? { if: condition } : { if: condition, message };
}

function changeOf(event: HistoryEvent): ValueChange {
  return { before: event.prev?.value ?? null, after: event.type === 'set' ? event.value : null };
}

/** Describes the outlines that each revision has changed, with the values of that revision. */
async function outlinesByRevision(
  client: Client,
  events: readonly HistoryEvent[],
  isMasked: Masking,
): Promise<Map<number, Map<string, string[]>>> {
  const described = new Map<number, Map<string, string[]>>();
  for (const { rev } of events.filter(({ key }) => hasOutlineName(key))) {
    if (described.has(rev)) continue;
    const changes = events
      .filter(event => event.rev === rev)
      .map(event => [event.key, changeOf(event)] as const);
    const outlines = await describeOutlines(new Map(changes), {
      // `events` may have only some of the changes of its oldest revision.
      read: async key => ({
        before: (await client.getAt(key, rev - 1)).value,
        after: (await client.getAt(key, rev)).value,
      }),
      isMasked: (key, { before, after }) => isMasked(key, before, after),
    });
    described.set(rev, outlines);
  }
  return described;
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

function previewOf(value: string): string {
  return truncateText(displayValue(value), MAX_PREVIEW_CHARS).replace(/\r?\n\s*/g, ' ');
}
