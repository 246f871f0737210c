import { chmodSync, readdirSync, readFileSync } from 'node:fs';
import { expect } from 'chai';
import { advanceDuringChild, waitForFile } from '../../../shared/child-time.ts';
import { slow } from '../../../shared/long.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'a hook',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    beforeEach(() => cluster.client().set('/app/size', '1'));

    for (const [name, extension] of Object.entries({
      'site.conf': '.conf',
      'main.tf.json': '.tf.json',
      hosts: '',
    }))
      slow.it(`--check gets a hidden file beside ${name}, with its extension`, async () => {
        const check = `cd ${cluster.temporaryDirectory}; echo "$RAFTLINE_FILE" *${extension} > .seen`;
        const out = cluster.write(name, 'old');
        const result = await cluster.run('render', '/app/', '--format=json', '--out', out, '--check', check);
        expect(result).to.include({ status: 0, err: '' });
        const [checked = '', ...matched] = readFileSync(cluster.path('.seen'), 'utf8').trim().split(' ');
        expect(checked.replace(/-[\da-f]{16}\./, '-ID.')).to.equal(
          cluster.path(`.raftline-ID.tmp${extension}`),
        );
        expect(matched.filter(file => file.includes('raftline'))).to.deep.equal([]);
        expect(readdirSync(cluster.temporaryDirectory).filter(file => file.includes('.tmp'))).to.deep.equal(
          [],
        );
      });

    const commands = {
      'render --check': (hook: string) => [
        'render',
        '/app/',
        '--out',
        cluster.path('a.json'),
        '--watch',
        '--check',
        hook,
      ],
      'render --then': (hook: string) => [
        'render',
        '/app/',
        '--out',
        cluster.path('a.json'),
        '--watch',
        '--then',
        hook,
      ],
      watch: (hook: string) => ['watch', '/app/', '--', hook],
    };
    for (const [name, argsFor] of Object.entries(commands))
      slow.it(`a slow hook of ${name} is named in a warning after 30 s, and runs to its end`, async () => {
        const script = 'cd "$(dirname "$0")"; : > started; until [ -e go ]; do sleep 0.02; done; : > ended';
        const hook = cluster.write('hook', `#!/bin/sh\n${script}\n`);
        chmodSync(hook, 0o755);
        const program = cluster.launch(...argsFor(hook));
        await waitForFile(cluster.path('started'));
        await advanceDuringChild(29_000);
        const earlyErrors = program.errors;
        await advanceDuringChild(2_000);
        cluster.write('go', '');
        await waitForFile(cluster.path('ended'));
        expect(earlyErrors).to.equal('');
        await cluster.client().set('/app/size', '2');
        await advance(60_000);
        await program.terminate();
        const warning = `warning: ${hook} is still running after 30 s; later changes wait until it exits`;
        expect(program.errors).to.equal(`raftline: ${name.split(' ')[0]}: ${warning}\n`);
      });
  }),
);
