/* A node and the readers of a release ignore the key in which the current `apply` stores a base. */
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { runInProcess } from '../shared/program.ts';
import type { Build } from './build-release.ts';

const FILES = {
  'raftline.yaml': `schema: schema.json
layers:
  /common/: { file: common.yaml }
  /prod/: { file: prod.yaml, base: /common/ }
`,
  'schema.json': '{"properties":{"host":{},"size":{}},"additionalProperties":false}',
  'common.yaml': 'host: dev\nsize: 1\n',
  'prod.yaml': 'host: prod\n',
};

/** `address` is that of a node of the release. */
export async function expectBaseIsIgnored(
  released: Build,
  address: string,
  directory: string,
): Promise<void> {
  const env = { RAFTLINE_ADDRESS: address };
  const runReleased = async (...args: string[]) =>
    (await promisify(execFile)(process.execPath, [released.program, ...args], { env })).stdout;
  for (const [name, text] of Object.entries(FILES)) writeFileSync(join(directory, name), text);
  const applied = await runInProcess(['apply', '--file', join(directory, 'raftline.yaml')], env);
  expect(applied.status, applied.err).to.equal(0);

  expect({
    current: (await runInProcess(['env', '/prod/'], env)).out,
    env: await runReleased('env', '/prod/'),
    render: await runReleased('render', '/common/', '/prod/', '--format', 'yaml'),
  }).to.deep.equal({ current: 'HOST=prod\nSIZE=1\n', env: 'HOST=prod\n', render: 'host: prod\nsize: 1\n' });
  const client = released.connect(address);
  const violations = await client.validate('/prod/').finally(() => client.close());
  expect(violations, 'what the node finds against a schema that allows no other member').to.deep.equal([]);
}
