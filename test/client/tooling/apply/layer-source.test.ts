/* The rules of `LayerSource` on scripted histories. test/cli/commands/apply runs them with real git. */
import { expect } from 'chai';
import type { FileVersion } from '../../../../client/tooling/apply/file-versions.ts';
import { LayerSource } from '../../../../client/tooling/apply/layer-source.ts';
import type {
  CommitRelation,
  HistoryGap,
  RunFile,
  TrackedFile,
} from '../../../../client/tooling/apply/run-source.ts';

const HEAD = { id: 'head', time: '1970-01-01T00:00:20.000Z' };
const RECORDED = { id: 'recorded', time: '1970-01-01T00:00:10.000Z' };
const CONTAINS: CommitRelation = { is: 'contains', knowledge: { is: 'seen' } };
const OLDER: CommitRelation = { is: 'older', knowledge: { is: 'unseen' } };
const NEWER: CommitRelation = { is: 'newer', knowledge: { is: 'unseen' } };
const gapOf = (cause: HistoryGap['cause']): HistoryGap => ({ is: 'unknown', cause, root: '/repository' });

/** A committed file that has had these blobs. All of its changes have the same `date`. */
function tracked(
  blobs: string,
  { gap, date = 0, commits = [] }: { gap?: HistoryGap; date?: number; commits?: string[] } = {},
): TrackedFile {
  const all = blobs.split(' ');
  const blob = all.at(-1) as string;
  const changes = all.map((own, index) => ({ blob: own, parentBlobs: all.slice(0, index).slice(-1), date }));
  const history: TrackedFile['history'] = {
    head: HEAD,
    lookUp: commit => (commits.includes(commit) ? { is: 'seen' } : (gap ?? { is: 'unseen' })),
    logOf: () => ({ changes, gap }),
    reflogId: () => 'newest',
    lookUpOwn: (file, { editId }) => ({
      is: editId !== undefined && editId === file.editId ? 'seen' : 'unseen',
    }),
  };
  return { path: 'app.yaml', blob, committedBlob: blob, editId: undefined, history };
}

const edited = (file: TrackedFile, blob: string): TrackedFile => ({ ...file, blob, editId: 'mine' });

function version(blob: string, fields: Partial<FileVersion> = {}): FileVersion {
  return { path: 'app.yaml', blob, reverted: [], commit: 'recorded', ...fields };
}

function sourceOf(
  layer: RunFile | undefined,
  applied: FileVersion | undefined,
  relation = CONTAINS,
): LayerSource {
  const checkout = { head: HEAD, compareWith: () => relation };
  const recorded = { name: 'shop', commit: RECORDED, files: { layer: applied } };
  return new LayerSource(
    { name: 'shop', checkout, files: new Map([['/app/', { layer }]]) },
    '/app/',
    recorded,
  );
}

/** Why the run may not change the layer: "unseen", "unseen commit", or the cause of "unknown". */
function findingOf(...args: Parameters<typeof sourceOf>): string | undefined {
  const [conflict] = sourceOf(...args).conflictsOf(['layer']);
  if (conflict?.code !== 'not-seen') return conflict?.code;
  if (conflict.knowledge.is === 'unknown') return conflict.knowledge.cause;
  return conflict.isJudgedByCommit ? 'unseen commit' : 'unseen';
}

describe('a run that changes a layer', () => {
  const shallow = { gap: gapOf('shallow') };
  const uncommitted = (editId: string) => version('b', { commit: undefined, editId });
  const revert = version('a', { before: 'b', reverted: ['b'] });
  const revertWithoutHistory = { ...revert, reverted: undefined };
  const unreadable = { blob: 'a', failure: gapOf('unreadable') };
  const cases: Record<string, [string | undefined, ...Parameters<typeof sourceOf>]> = {
    'passes with the applied blob in its history': [undefined, tracked('a b c'), version('b'), NEWER],
    'passes with the applied commit in its history': [
      undefined,
      tracked('c', { commits: ['recorded'] }),
      version('b'),
    ],
    'passes with an edit of the applied blob': [
      undefined,
      edited(tracked('a b a'), 'c'),
      version('a', { reverted: ['b', 'b'] }),
    ],
    'passes with the next edit of the same working tree': [
      undefined,
      edited(tracked('a'), 'c'),
      uncommitted('mine'),
    ],
    'has not seen the edit of another working tree': [
      'unseen',
      edited(tracked('a'), 'c'),
      uncommitted('theirs'),
    ],
    'has not seen a blob that its history lacks': ['unseen', tracked('a c'), version('b')],
    'has not seen a revert if it ends with the reverted change': ['unseen', tracked('a b'), revert],
    'passes if it makes a reverted change again': [undefined, tracked('a b a b'), revert],
    'passes if the reverted blob came only before the applied one': [undefined, tracked('b a c'), revert],
    'takes the replaced blob for reverted if the record lacks that list': [
      'unseen',
      tracked('a b', { date: 15_000 }),
      revertWithoutHistory,
    ],
    'takes an older change for reverted if the record lacks that list': [
      'unseen',
      tracked('a c'),
      revertWithoutHistory,
    ],
    'takes a newer change for new if the record lacks that list': [
      undefined,
      tracked('a c', { date: 15_000 }),
      revertWithoutHistory,
    ],
    'passes with the applied blob in a shallow HEAD': [
      undefined,
      edited(tracked('b', shallow), 'c'),
      version('b', { before: 'c', reverted: ['b'] }),
      OLDER,
    ],
    'names a shallow clone although its file is renamed': [
      'shallow',
      tracked('c', shallow),
      version('b', { path: 'old.yaml' }),
      OLDER,
    ],
    'names a shallow clone without the applied blob': ['shallow', tracked('c', shallow), version('b'), NEWER],
    'names a partial clone': ['partial', tracked('c', { gap: gapOf('partial') }), uncommitted('theirs')],
    'names a file that git cannot read': ['unreadable', unreadable, version('b')],
    'passes if a file that git cannot read is the applied one': [undefined, unreadable, version('a')],
    'names a commit that git cannot look for': [
      'unreadable',
      tracked('c'),
      undefined,
      { ...NEWER, knowledge: gapOf('unreadable') },
    ],
    'passes without a recorded blob if it has the commit': [undefined, tracked('c'), undefined],
    'is judged by the commit without a recorded blob': ['unseen commit', tracked('c'), undefined, NEWER],
    'passes with a renamed file if it has the commit': [
      undefined,
      tracked('c'),
      version('b', { path: 'old.yaml' }),
    ],
    'has not seen the uncommitted edit of a renamed file': [
      'unseen',
      tracked('c'),
      { ...uncommitted('theirs'), path: 'old.yaml' },
    ],
  };
  for (const [rule, [finding, ...args]] of Object.entries(cases))
    it(rule, () => expect(findingOf(...args)).to.equal(finding));

  const recordedAfter = (...args: Parameters<typeof sourceOf>) =>
    sourceOf(...args).provenanceAfterChange(['layer'], []).files?.layer;

  it('records what its file has reverted, unless it lacks that history', () => {
    expect(recordedAfter(tracked('a b a'), version('b'))).to.deep.equal({ ...revert, commit: 'head' });
    expect(recordedAfter(tracked('a', shallow), version('b'))).to.include({
      before: 'b',
      reverted: undefined,
    });
  });

  it('still knows the replaced blob after the same file is applied again', () => {
    expect(recordedAfter(tracked('a', shallow), revert)).to.include({ before: 'b' });
  });

  it('records an uncommitted edit without a commit', () => {
    expect(recordedAfter(edited(tracked('a'), 'b'), version('a')))
      .to.include({ editId: 'mine', reflogId: 'newest' })
      .and.not.have.property('commit');
  });

  it('records the blob of a file without a history, unless the checkout generates it', () => {
    expect(recordedAfter({ blob: 'a' }, version('b'))).to.deep.equal({
      path: 'app.yaml',
      blob: 'a',
      before: 'b',
    });
    expect(recordedAfter({ blob: 'a' }, revert)).to.equal(revert);
    expect(recordedAfter({ blob: 'a' }, undefined)).to.equal(undefined);
    expect(recordedAfter({ blob: 'a', isGenerated: true }, version('b'))).to.equal(undefined);
  });
});

describe('a run that changes nothing', () => {
  const withoutHistory = version('a', { reverted: undefined });
  const commits = ['recorded'];
  const cases: Record<string, [boolean, ...Parameters<typeof sourceOf>]> = {
    'finds a revert since the recorded run': [true, tracked('a b a'), version('a')],
    'finds a revert to a blob with other comments': [
      true,
      tracked('a c b c'),
      version('a', { reverted: ['d'] }),
    ],
    'finds a revert after a run without a history': [true, tracked('a b a', { commits }), withoutHistory],
    'finds no revert in a history without one': [false, tracked('a', { commits }), withoutHistory],
    'ignores a revert that may be older than a run without a history': [
      false,
      tracked('a b a'),
      withoutHistory,
    ],
    'ignores a revert that is recorded': [false, tracked('a b a'), version('a', { reverted: ['b'] })],
    'ignores the reverts of a branch that lacks the recorded one': [
      false,
      tracked('a c a d a'),
      version('a', { reverted: ['b'] }),
    ],
    'ignores the revert of an older checkout': [false, tracked('a b a'), version('a'), OLDER],
    'ignores a revert that is not committed': [false, edited(tracked('a b'), 'a'), version('a')],
    'ignores the revert of a checkout that has not seen the applied file': [
      false,
      tracked('c b c'),
      version('a'),
    ],
  };
  for (const [rule, [hasNewRevert, ...args]] of Object.entries(cases))
    it(rule, () => {
      const { commit, files } = sourceOf(...args).provenanceAfterMatch([], false);
      const expected = hasNewRevert ? 'head' : 'recorded';
      expect({ run: commit?.id, file: files?.layer?.commit }).to.deep.equal({
        run: expected,
        file: expected,
      });
    });

  it('records an edit that was committed with other comments, but not an older file', () => {
    const blobAfter = (file: TrackedFile) =>
      sourceOf(file, version('a')).provenanceAfterMatch([], false).files?.layer?.blob;
    expect(blobAfter(tracked('c', { date: 10_000 }))).to.equal('c');
    expect(blobAfter(tracked('c', { date: 9_000 }))).to.equal('a');
    expect(blobAfter(edited(tracked('c', { date: 10_000 }), 'd'))).to.equal('a');
  });

  it('records a rollback in the store as a revert that no commit has', () => {
    const recordedAfter = (file: TrackedFile) =>
      sourceOf(file, version('b')).provenanceAfterMatch(['layer'], true).files?.layer;
    expect(recordedAfter(tracked('a'))).to.deep.include({ blob: 'a', reverted: ['b'], commit: undefined });
    expect(recordedAfter(tracked('b c'))).to.deep.include({ blob: 'c', reverted: [], commit: 'head' });
  });

  it('records a change in the store although a version or the history is missing', () => {
    const recordedAfter = (...args: Parameters<typeof sourceOf>) =>
      sourceOf(...args).provenanceAfterMatch(['layer'], true).files?.layer;
    expect(recordedAfter(tracked('a'), undefined)).to.include({ blob: 'a', commit: 'head' });
    expect(recordedAfter({ blob: 'a', isGenerated: true }, version('b'))).to.equal(undefined);
    expect(recordedAfter(tracked('a', { gap: gapOf('shallow') }), version('b'))).to.include({
      blob: 'a',
      reverted: undefined,
    });
  });

  it('moves the commit forward, and never back', () => {
    const commitAfter = (relation: CommitRelation, isOutdated: boolean) =>
      sourceOf(tracked('a'), version('a'), relation).provenanceAfterMatch([], isOutdated).commit?.id;
    expect({
      newer: commitAfter(NEWER, false),
      older: commitAfter(OLDER, true),
      descendant: commitAfter(CONTAINS, false),
      outdated: commitAfter(CONTAINS, true),
    }).to.deep.equal({ newer: 'head', older: 'recorded', descendant: 'recorded', outdated: 'head' });
  });

  it('is behind only if it is older and has not seen the file', () => {
    const isBehind = (blobs: string, relation: CommitRelation) =>
      sourceOf(tracked(blobs), version('b'), relation).isBehindIn(['layer']);
    expect({
      older: isBehind('a', OLDER),
      newer: isBehind('a', NEWER),
      seen: isBehind('b', OLDER),
    }).to.deep.equal({ older: true, newer: false, seen: false });
  });
});

describe('a checkout that has seen the file of a layer, but not the applied manifest', () => {
  const appliedManifest = version('new');

  function sourceWith(layer: TrackedFile): LayerSource {
    const files = new Map([['/app/', { layer, manifest: tracked('old') }]]);
    const run = { checkout: { head: HEAD, compareWith: () => OLDER }, files };
    return new LayerSource(run, '/app/', {
      commit: RECORDED,
      files: { layer: version('a'), manifest: appliedManifest },
    });
  }

  it('may change the members, and leaves the manifest in the record', () => {
    const source = sourceWith(tracked('a b'));
    expect(source.conflictsOf(['layer'])).to.deep.equal([]);
    expect(source.provenanceAfterChange(['layer'], []).files?.manifest).to.equal(appliedManifest);
  });

  it('may not take the members from another file', () => {
    const source = sourceWith({ ...tracked('a b'), path: 'other.yaml' });
    expect(source.conflictsOf(['layer'])[0]).to.include({ code: 'not-seen', applied: appliedManifest });
  });

  it('does not record a change in the store that includes the policy', () => {
    const source = sourceWith(tracked('a'));
    expect(source.isBehindIn(['layer'])).to.equal(false);
    expect(source.isBehindIn(['layer', 'manifest'])).to.equal(true);
  });
});
