import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { CHECKS } from '../../../lab/judge/checks/catalog.ts';
import { PROPERTIES } from '../../../lab/judge/violation.ts';
import { counts } from '../../../tools/mutation/judge.ts';
import { GO, GO_RAFT, hasGo } from '../../../tools/mutation/judge-rafts.ts';
import { full } from '../../shared/long.ts';
import { skip } from '../../shared/skip.ts';
import { useJudge } from './run-judge.ts';

describe('the judge and an independent Raft in Go', function () {
  const judge = useJudge(this);

  it('the measured mistakes are those that the program can plant, and name checks that exist', () => {
    const source = readdirSync(GO_RAFT)
      .filter(file => file.endsWith('.go'))
      .map(file => readFileSync(join(GO_RAFT, file), 'utf8'))
      .join('');
    const planted = new Set([...source.matchAll(/planted\("(.+?)"\)/g)].map(([, name]) => name));
    expect(GO.mistakes.map(({ name }) => name)).to.have.members([...planted]);
    expect(CHECKS.map(({ name }) => name)).to.include.members(
      GO.mistakes.flatMap(({ check }) => check ?? []),
    );
  });

  it('a crash counts as a detection only if the mistake is to crash', () => {
    const crash = { check: 'durability', property: PROPERTIES.startup.name };
    expect(counts('no-truncation', crash)).to.equal(false);
    expect(counts('no-truncation', { ...crash, property: PROPERTIES.linearizability.name })).to.equal(true);
    expect(counts('torn-record-crashes', crash)).to.equal(true);
    expect(counts('torn-record-crashes', { ...crash, check: 'ping' })).to.equal(false);
    expect(counts('correct', crash)).to.equal(true);
  });

  full.it('the correct program passes judge 8', async function () {
    if (!hasGo()) skip(this, 'needs go');
    await judge.expectPass(8, GO.build(judge.path())());
  });
});
