import { expect } from 'chai';
import {
  checkAgreement,
  checkHistory,
  checkInsertions,
  checkOutcomes,
  checkRestart,
  checkRevisions,
  checkWatchEvents,
  type WatchRecord,
} from '../../../tools/chaos/checks.ts';
import { History, type Insertion, type RevisionObservation } from '../../../tools/chaos/history.ts';
import { Verdicts } from '../../../tools/chaos/verdicts.ts';

/** The names of the checks that fail. */
function failuresOf(check: (history: History, verdicts: Verdicts) => unknown): string[] {
  const verdicts = new Verdicts();
  check(new History(), verdicts);
  return verdicts.all.filter(({ failures }) => failures.length > 0).map(({ name }) => name);
}

describe('the checks of a chaos run', () => {
  const observation = (
    kind: RevisionObservation['kind'],
    invokedAt: number,
    returnedAt: number,
    rev: number,
  ): RevisionObservation => {
    return { kind, invoked: invokedAt, returned: returnedAt, rev, source: `${kind} ${rev}` };
  };
  const failuresForObservations = (...observations: RevisionObservation[]) =>
    failuresOf((history, verdicts) => {
      history.observations.push(...observations);
      checkRevisions(history, verdicts);
    });

  it('the checks flag an error that no injected fault explains', () => {
    const failuresForCode = (code: string) =>
      failuresOf((history, verdicts) => {
        history.countOutcome('set', {
          ok: false,
          error: { code, message: '', definite: false, retry: false },
        });
        checkOutcomes(history, verdicts);
      });
    expect(failuresForCode('TIMEOUT')).to.deep.equal([]);
    expect(failuresForCode('INTERNAL')).to.have.length(1);
  });

  it('the checks accept any order of overlapping writes, and a read of the latest revision', () => {
    const observations = [
      observation('change', 1, 5, 2),
      observation('change', 2, 4, 1),
      observation('read', 6, 7, 2),
    ];
    expect(failuresForObservations(...observations)).to.deep.equal([]);
  });

  it('the checks flag a write whose revision is lower than one that a client saw earlier', () => {
    expect(
      failuresForObservations(observation('change', 1, 2, 9), observation('change', 3, 4, 8)),
    ).to.have.length(1);
  });

  it('the checks flag a read whose revision is lower than one that a client saw earlier', () => {
    expect(
      failuresForObservations(observation('change', 1, 2, 9), observation('read', 3, 4, 8)),
    ).to.have.length(1);
  });

  it('the checks find two writes with the same revision', () => {
    expect(
      failuresForObservations(observation('change', 1, 4, 9), observation('change', 2, 3, 9)),
    ).to.have.length(1);
  });

  const inserted: Insertion = { key: '/k', value: 'v', outcome: 'done', mod: 3, invoked: 1, returned: 2 };

  async function failuresForInsertion(insertion: Partial<Insertion>, entries: object[]): Promise<string[]> {
    const history = new History();
    const verdicts = new Verdicts();
    history.insertions.push({ ...inserted, ...insertion });
    await checkInsertions(history, verdicts, 'n1', async () => ({ ok: true, entries, next: null }));
    return verdicts.all.filter(({ failures }) => failures.length > 0).map(({ name }) => name);
  }
  const found = { key: '/k', value: 'v', mod: 3, version: 1 };

  it('the checks accept an acknowledged write that is present, and an indeterminate write whether present or not', async () => {
    expect(await failuresForInsertion({}, [found])).to.deep.equal([]);
    expect(await failuresForInsertion({ outcome: 'unknown' }, [found])).to.deep.equal([]);
    expect(await failuresForInsertion({ outcome: 'unknown' }, [])).to.deep.equal([]);
    expect(await failuresForInsertion({ outcome: 'failed' }, [])).to.deep.equal([]);
  });

  it('the checks flag a lost or duplicated write, and a stored write that was rejected or never sent', async () => {
    expect(await failuresForInsertion({}, [])).to.deep.equal(['every acknowledged write is present']);
    expect(await failuresForInsertion({}, [{ ...found, version: 2 }])).to.have.length(1);
    expect(await failuresForInsertion({}, [{ ...found, mod: 4 }])).to.have.length(1);
    expect(await failuresForInsertion({ outcome: 'failed' }, [found])).to.have.length(1);
    expect(await failuresForInsertion({}, [found, { ...found, key: '/other' }])).to.have.length(1);
  });

  function failuresForWatch(events: [rev: number, key: string, value: string][]): string[] {
    return failuresOf((history, verdicts) => {
      history.insertions.push(inserted, { ...inserted, key: '/refused', outcome: 'failed', mod: 0 });
      checkWatchEvents(history, verdicts, watched('w', events));
    });
  }
  const watched = (name: string, events: [rev: number, key: string, value: string][]): WatchRecord => ({
    name,
    events: new Map(events.map(([rev, key, value]) => [rev, new Map([[key, { type: 'set', value }]])])),
    range: [1, 9],
  });

  it('the checks find a write that a watch missed, and a rejected write that it received', () => {
    expect(failuresForWatch([[3, '/k', 'v']])).to.deep.equal([]);
    expect(failuresForWatch([])).to.deep.equal(['a watch receives every acknowledged write']);
    expect(failuresForWatch([[4, '/k', 'v']])).to.have.length(1);
    expect(failuresForWatch([[3, '/k', 'w']])).to.have.length(1);
    expect(
      failuresForWatch([
        [3, '/k', 'v'],
        [4, '/refused', 'v'],
      ]),
    ).to.have.length(1);
  });

  it('the checks find two watches with different events', () => {
    const names = failuresOf((_history, verdicts) => {
      checkAgreement(watched('a', [[2, '/k', 'v']]), watched('b', [[2, '/k', 'w']]), verdicts);
    });
    expect(names).to.have.length(1);
  });

  it('the checks flag a state hash that changed across a restart, unless a new log entry could explain it', () => {
    const before = { hash: 'a', applied: 10, term: 2 };
    const restarted = (hash: string, applied: number, term: number) =>
      failuresOf((_history, verdicts) => checkRestart(before, { hash, applied, term }, verdicts));
    expect(restarted('b', 11, 3)).to.deep.equal(['a restart changes nothing']);
    expect(restarted('a', 11, 3)).to.deep.equal([]);
    // One of the two terms may have had no leader, so the second new entry may be a `time` command.
    expect(restarted('b', 12, 4)).to.deep.equal([]);
  });

  it('the checks find a history that is not linearizable', () => {
    const names = failuresOf((history, verdicts) => {
      const commonFields = { key: '/k', client: 'c', action: { op: 'get' } } as const;
      history.operations.push(
        {
          ...commonFields,
          action: { op: 'set', value: 'v' },
          invoked: 1,
          returned: 2,
          result: { kind: 'ok', mod: 1 },
        },
        { ...commonFields, invoked: 3, returned: 4, result: { kind: 'ok', value: null, mod: 0 } },
      );
      checkHistory(history, verdicts);
    });
    expect(names).to.deep.equal(['the history of each key is linearizable']);
  });
});
