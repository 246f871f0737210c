import { expect } from 'chai';
import { CHECKS } from '../../../lab/judge/checks/catalog.ts';
import type { Check } from '../../../lab/judge/checks/check.ts';
import {
  ADVICE,
  type Diagnosis,
  diagnoseContradiction,
  diagnoseDifference,
} from '../../../lab/judge/diagnosis.ts';
import { type ClientOperation, type Contradiction, findContradiction } from '../../../lab/judge/history.ts';
import { Recording } from '../../../lab/judge/recording.ts';
import { chooseHint, formatProgress } from '../../../lab/judge/report.ts';

/**
 * Records one event per second. `n1 leader 2` is a role with its term, and `n1 set /x a` an operation, which fails if it
 * ends with `?`.
 */
function record(...events: string[]): Recording {
  const recording = new Recording();
  for (const [index, event] of events.entries()) {
    const [node = '', verb = '', key = '', value = null, mark] = event.split(' ');
    const at = 1_000 * (index + 1);
    const op = verb === 'applied' ? 'stale get' : verb;
    if (op === 'set' || op === 'get' || op === 'stale get')
      recording.operations.push({ node, op, key, value, start: at, end: at + 5, ok: mark !== '?' });
    else recording.states.push({ at, node, role: verb, term: Number(key) });
  }
  return recording;
}

function diagnose(...events: string[]): Diagnosis {
  const recording = record(...events);
  return diagnoseContradiction(recording, findContradiction(recording.operations) as Contradiction);
}

const checkNamed = (name: string) => CHECKS.find(check => check.name === name) as Check;

describe("the judge's diagnosis", () => {
  const written = ['n1 leader 1', 'n2 follower 1', 'n1 set /x a'];

  it('an outdated read is explained by the role of the node that served it', () => {
    expect(diagnose(...written, 'n2 get /x').symptom).to.equal('follower-read');
    expect(diagnose(...written, 'n2 leader 2', 'n2 get /x').symptom).to.equal('early-read');
    expect(diagnose(...written, 'n2 leader 2', 'n2 set /x b', 'n1 get /x a')).to.deep.equal({
      symptom: 'deposed-read',
      observed: 'n1 answered as leader in term 1, after n2 had become leader in term 2.',
    });
  });

  it('a write that is still missing after a later commit is lost, and restarts are named', () => {
    const events = [...written, 'n3 starting', 'n2 leader 2', 'n2 get /x', 'n2 set /y b', 'n2 get /x'];
    const { symptom, observed } = diagnose(...events);
    expect(symptom).to.equal('lost-write');
    expect(observed).to.include('n3 restarted in between');
  });

  it('a node that lost its own write is said to have lost it in its restart', () => {
    const { observed } = diagnose(...written, 'n1 starting', 'n1 leader 1', 'n1 set /y b', 'n1 get /x');
    expect(observed).to.include(
      'n1 acknowledged the write as leader in term 1. It no longer has the value after its restart.',
    );
  });

  it('an unacknowledged write that is applied and then lost points to the role that applied it', () => {
    const appliedBy = (node: string) =>
      diagnose(
        'n1 leader 1',
        'n3 follower 1',
        'n1 set /x a ?',
        `${node} applied /x a`,
        'n2 leader 2',
        'n2 set /y b',
        'n2 get /x',
      );
    expect(appliedBy('n1').symptom).to.equal('early-commit');
    expect(appliedBy('n3').symptom).to.equal('foreign-entry');
  });

  it('of two nodes that differ, the one with an unacknowledged or an older value is blamed', () => {
    const compare = (...events: string[]) => {
      const recording = record(...events);
      return diagnoseDifference(recording, recording.operations.slice(-2) as ClientOperation[]);
    };
    const foreign = compare('n1 set /x a ?', 'n2 get /x', 'n2 applied /x', 'n1 applied /x a');
    expect(foreign.symptom).to.equal('foreign-entry');
    expect(foreign.observed).to.match(/^n1 has applied/);
    const missing = compare('n1 set /x a', 'n1 get /x a', 'n1 applied /x a', 'n3 applied /x');
    expect(missing.symptom).to.equal('missing-entry');
    expect(missing.observed).to.match(/^n3 lacks/);
  });

  it("a check's own hint is given only for a failure that it aims at", () => {
    const diagnosis: Diagnosis = { symptom: 'foreign-entry', observed: '' };
    const [majority, divergentLogs] = [checkNamed('majority'), checkNamed('divergent-logs')];
    expect(chooseHint(majority, { diagnosis })).to.equal(ADVICE['foreign-entry']).and.include('prevLogTerm');
    expect(chooseHint(majority, {})).to.equal(majority.hint);
    expect(chooseHint(divergentLogs, { diagnosis })).to.equal(divergentLogs.hint);
  });

  it('the progress line names the check and its last step', () => {
    const recording = new Recording();
    recording.addStep('kill -9 n2');
    expect(formatProgress(checkNamed('figure-8'), recording, 1)).to.match(
      /^judge: figure-8 is still running after \d+ s; its last step was "kill -9 n2", \d+ s ago$/,
    );
  });
});
