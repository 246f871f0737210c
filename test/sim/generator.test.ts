import { expect } from 'chai';
import { COMMAND_LEVELS, requiredFeatureLevel } from '../../server/state/command-levels.ts';
import { abbreviate } from '../../sim/model/replies.ts';
import type { Fields } from '../../src/wire/fields.ts';
import { CONDITION_FIELDS, KEY_OPS } from '../../src/wire/key-ops.ts';
import { LARGE_LIMITS, LIMITS } from '../../src/wire/limits.ts';
import { OPS } from '../../src/wire/ops.ts';
import { checkRequest } from '../../src/wire/request.ts';
import { long, slow } from '../shared/long.ts';
import { generateLog, LEVELS, startLog } from './generated-log.ts';

type Content = Readonly<Record<string, unknown>>;

/** Not generated: a password is hashed before it is logged, and configurations come from sim/world/operator.ts. */
const NON_STORE_FIELDS = /^(set-user password$|configure )/;
const LAST_STAGE = 8;
const MAX_LOGS = 20;

/** A command's fields, named as in `COMMAND_LEVELS`, and their short string values, such as `set keep=both`. */
function namesIn(content: Content, owner = String(content.op)): string[] {
  return Object.entries(content).flatMap(([field, value]) => {
    const names = [`${owner} ${field}`];
    if (typeof value === 'string' && value.length < 10) names.push(`${owner} ${field}=${value}`);
    if (field === 'limits') return [...names, ...namesIn(value as Content, field)];
    if (field !== 'if' && field !== 'then' && field !== 'else') return names;
    const items = value as readonly Content[];
    return [...names, ...items.flatMap(item => namesIn(item, field === 'if' ? field : `txn ${item.op}`))];
  });
}

/** The allowed values of enum fields, which are parsed from each field's `type` description. */
function choicesIn(owner: string, fields: Fields): string[] {
  return Object.entries(fields).flatMap(([field, { type }]) =>
    /^"[^"]+"( or "[^"]+")*$/.test(type)
      ? type.split(' or ').map(word => `${owner} ${field}=${JSON.parse(word)}`)
      : [],
  );
}

describe('the generator of commands', () => {
  slow.it('every operation, field and condition that can enter the log is generated', () => {
    const writes = Object.entries(OPS).filter(([, { kind }]) => kind === 'change');
    // A leader adds these to any write, and one code path handles each of them for all operations.
    const envelope = /^(\S+) (at|epoch|who|session|seq|answered)$/;
    const expected = [
      ...Object.keys(COMMAND_LEVELS).map(name =>
        name.replace(envelope, (match, op, field) => (op in OPS ? `set ${field}` : match)),
      ),
      ...writes.flatMap(([op, spec]) => choicesIn(op, { ...spec.required, ...spec.optional })),
      ...Object.entries(KEY_OPS).flatMap(([op, spec]) =>
        choicesIn(`txn ${op}`, { ...spec.required, ...spec.optional }),
      ),
      ...choicesIn('if', CONDITION_FIELDS),
    ];
    expect(expected).to.include.members(['renew leases', 'txn range by=value', 'if is=<', 'limits bytes']);
    let missing = expected.filter(name => !NON_STORE_FIELDS.test(name));
    // The model gets slower as its store grows, so many short logs cost less than a few long ones.
    for (let seed = 1; missing.length > 0 && seed <= MAX_LOGS; seed += 1) {
      const generated = new Set(
        generateLog({ seed, length: 300 }).flatMap(command => namesIn({ ...command })),
      );
      missing = missing.filter(name => !generated.has(name));
    }
    expect(missing, 'add these to sim/generator, and their rules to sim/model').to.deep.equal([]);
  });

  long.it('a node accepts every generated request, and some reach its size limits', () => {
    const { model, generator } = startLog({ seed: 4, length: 0, largeShare: 0.02, bulkShare: 0.01 });
    let longestLine = 0;
    for (let count = 0; count < 600; count += 1) {
      model.apply(generator.next());
      for (const request of [generator.requests.write(), generator.requests.read()]) {
        const line = JSON.stringify(request);
        if (!('large' in request)) longestLine = Math.max(longestLine, Buffer.byteLength(line));
        expect(Buffer.byteLength(line)).to.be.at.most(LARGE_LIMITS.line);
        expect(() => checkRequest(JSON.parse(line), LAST_STAGE), abbreviate(request)).not.to.throw();
      }
    }
    expect(longestLine).to.be.within(LIMITS.value, LIMITS.line);
  });

  long.it('a generated log contains no command above its feature level', () => {
    for (const level of LEVELS)
      expect(Math.max(...generateLog({ seed: 5, length: 200, level }).map(requiredFeatureLevel))).to.equal(
        level,
      );
  });

  it('equal seeds give equal logs', () => {
    const logOf = (seed: number): string => JSON.stringify(generateLog({ seed, length: 200 }));
    expect(logOf(6)).to.equal(logOf(6)).and.not.equal(logOf(8));
  });
});
