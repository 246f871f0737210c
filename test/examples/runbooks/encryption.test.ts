import { execFile, spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { expect } from 'chai';
import { connect } from '../../../client/client.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { startCluster, waitUntilReady } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { PROGRAM, Program } from '../../shared/program.ts';
import { skip } from '../../shared/skip.ts';
import { Runbook } from './runbook.ts';

/** Every secret starts with this, so that one search finds any of them. */
const SECRET = 'plain-secret';
const CONTROL = 'ordinary-value';

function textsUnder(directory: string): Map<string, string> {
  const texts = new Map<string, string>();
  for (const name of readdirSync(directory, { recursive: true, encoding: 'utf8' })) {
    if (!statSync(join(directory, name)).isFile()) continue;
    const bytes = readFileSync(join(directory, name));
    texts.set(name, (name.endsWith('.gz') ? gunzipSync(bytes) : bytes).toString('latin1'));
  }
  return texts;
}

long.describe('the guide to encrypted values', function () {
  this.timeout(600_000);

  it('its commands work on a real cluster, and leave no plain text in any data directory, backup, cache file or log', async function () {
    if (spawnSync('age', ['--version']).error !== undefined) skip(this, 'needs age');
    const directory = mkdtempSync(join(tmpdir(), 'raftline-encryption-'));
    const cluster = await startCluster({ nodes: 3, data: join(directory, 'data') });
    const client = connect(cluster.addresses, { timeout: 60_000 });
    const messages: string[] = [];
    const sh = async (line: string, expectedStatus = 0) => {
      const env = { ...process.env, HOME: directory, RAFTLINE_ADDRESS: cluster.addresses.join(','), PROGRAM };
      const script = `raftline() { node "$PROGRAM" "$@"; }; ${line}`;
      const { status, out, err } = await new Promise<{ status: unknown; out: string; err: string }>(resolve =>
        execFile('sh', ['-c', script], { cwd: directory, env }, (error, out, err) =>
          resolve({ status: error?.code ?? 0, out, err }),
        ),
      );
      expect(status, `${line}: ${err}`).to.equal(expectedStatus);
      messages.push(err, /^raftline (get|env|export) /.test(line) ? '' : out);
      return out.trim();
    };
    const withInput = async (name: string, text: string, line: string, status = 0) => {
      writeFileSync(join(directory, name), text);
      await sh(line, status);
      rmSync(join(directory, name));
    };
    const password = (identity: string) => sh(`raftline get /production/db/password --identity ${identity}`);
    try {
      await waitUntilReady(cluster);
      let recipient = '';
      await Runbook.follow(['encryption', 'Encrypt a prefix'], async steps => {
        recipient = await sh(steps.next());
        await sh(steps.next({ RECIPIENT: recipient }));
        await sh(steps.next());
        await withInput('password.txt', `${SECRET}-1`, steps.next());
      });
      await Runbook.follow(['encryption', 'Read'], async steps => {
        for (let count = 0; count < 3; count += 1) expect(await sh(steps.next())).to.include(`${SECRET}-1`);
      });
      const { rev } = await client.set('/production/mail', JSON.stringify({ password: `${SECRET}-5` }));

      const schema = { properties: { db: { properties: { password: { maxLength: 20 } } } } };
      await client.setPolicy('/staging/', { encrypt: ['*/password'], recipients: [recipient], schema });
      const yaml = `size: ${CONTROL}\ndb: {host: staging, password: ${SECRET}-2}`;
      await withInput('staging.yaml', yaml, 'raftline import staging.yaml --prefix /staging/');
      await withInput('long.txt', SECRET.repeat(2), 'raftline set /staging/db/password - < long.txt', 2);
      await client.set('/staging/mail', JSON.stringify({ password: `${SECRET}-3` }));
      const write = { op: 'set', key: '/staging/db/password', value: `${SECRET}-4` };
      expect(await LineClient.request(cluster.addresses[0] ?? '', write)).to.include({ ok: false });

      await Runbook.follow(['encryption', 'Promote and roll back'], async steps => {
        await sh(steps.next());
        expect(await password('production.key')).to.equal(`${SECRET}-1`);
        await sh('raftline promote /staging/ /production/ --include-encrypted --identity production.key');
        expect(await password('production.key')).to.equal(`${SECRET}-2`);
        await sh(steps.next({ REV: String(rev) }));
        expect(await password('production.key')).to.equal(`${SECRET}-1`);
      });
      const blank = 'db: {host: pg.internal, password: ""}';
      await withInput('values.yaml', blank, 'raftline import values.yaml --prefix /production/ --prune');
      expect(
        messages.filter(text => text.includes('warning')),
        'the warnings of routine commands',
      ).to.deep.equal([]);
      await sh('cp production.key old.key');
      await Runbook.follow(['encryption', 'Rotate a key'], async steps => {
        recipient = await sh(steps.next());
        await sh(steps.next());
      });
      await Runbook.follow(['encryption', 'In the store'], async steps => {
        await sh(steps.next({ NEW_RECIPIENT: recipient }));
        await sh(steps.next());
      });
      await sh('raftline get /production/db/password --identity old.key', 2);
      const env = 'raftline env /production/ --identity new.key --cache-file env.json';
      await sh(env);
      await sh('raftline changes /production/ && raftline diff /staging/ /production/', 1);
      await sh('raftline snapshot && raftline backup backup.ndjson.gz');

      await client.close();
      await Promise.all(cluster.nodes.map(node => node.stop()));
      expect(await sh(env)).to.include(`${SECRET}-1`);
      expect(await sh('raftline export /production/ --from backup.ndjson.gz --identity new.key')).to.include(
        `${SECRET}-1`,
      );
      const address = await freeAddress();
      const nodeFlags = ['--data', join(directory, 'restored'), '--id', 'n1', '--nodes', `n1=${address}`];
      await sh(`raftline restore backup.ndjson.gz ${nodeFlags.join(' ')}`);
      const restored = new Program(['serve', ...nodeFlags]);
      const reader = connect(address, { identity: join(directory, 'new.key'), timeout: 60_000 });
      try {
        expect(await reader.get('/production/db/password')).to.include({ value: `${SECRET}-1` });
      } finally {
        await reader.close();
        await restored.terminate();
      }

      messages.push(restored.output, restored.errors, ...cluster.nodes.flatMap(node => node.stderr));
      const texts = textsUnder(directory).set('output', messages.join('\n'));
      const namesWith = (text: string) => [...texts.keys()].filter(name => texts.get(name)?.includes(text));
      // The search finds an ordinary value in each kind of file, so it would find a secret too.
      for (const name of ['data/n1/', 'data/n2/', 'data/n3/', 'restored/', 'backup', 'output'])
        expect(
          namesWith(CONTROL).some(found => found.startsWith(name)),
          name,
        ).to.equal(true);
      expect(namesWith('AGE ENCRYPTED FILE')).to.include('env.json');
      expect(namesWith(SECRET)).to.deep.equal([]);
      expect(namesWith('AGE-SECRET-KEY-1')).to.have.members(['production.key', 'old.key', 'new.key']);
    } finally {
      await client.close();
      await cluster.stop();
      rmSync(directory, { recursive: true });
    }
  });
});
