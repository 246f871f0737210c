import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import { CHECKS } from '../../../lab/judge/checks/catalog.ts';
import { MISTAKES, PYTHON_RAFT, sourceWith } from '../../../tools/mutation/judge-mistakes.ts';
import { findPython } from '../../../tools/mutation/judge-rafts.ts';
import { full, long } from '../../shared/long.ts';
import { skip } from '../../shared/skip.ts';
import { useJudge } from './run-judge.ts';

describe('the judge and an independent Raft in Python', function () {
  const judge = useJudge(this);

  it('every planted mistake changes the program, and names a check that exists', () => {
    const sources = [readFileSync(PYTHON_RAFT, 'utf8'), ...MISTAKES.map(sourceWith)];
    expect(new Set(sources).size).to.equal(sources.length);
    expect(CHECKS.map(({ name }) => name)).to.include.members(MISTAKES.flatMap(({ check }) => check ?? []));
  });

  long.it('every planted mistake is valid Python', function () {
    const python = findPython() ?? skip(this, 'needs python3');
    const script = 'import ast, json, sys; [ast.parse(source) for source in json.load(sys.stdin.buffer)]';
    const input = JSON.stringify(MISTAKES.map(sourceWith));
    const { status, stderr } = spawnSync(python, ['-c', script], { input, encoding: 'utf8' });
    expect(status, stderr).to.equal(0);
  });

  full.it('the correct program passes judge 8', async function () {
    await judge.expectPass(8, [findPython() ?? skip(this, 'needs python3'), PYTHON_RAFT]);
  });
});
