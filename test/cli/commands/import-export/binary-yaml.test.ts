import { expect } from 'chai';
import { parse as parseYaml } from 'yaml';
import { DATA_URL_PREFIX } from '../../../../src/wire/data-url.ts';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { Importing } from './importing.ts';

/** The base64 of `hi`. An import would store `!!binary aGk=` as that text, and not as this URL. */
const URL_OF_TEXT = `${DATA_URL_PREFIX}aGk=`;
const FILE = `probe: !!binary /wD+AQ==
steps:
  - !!binary /w==
  - send: !!binary AAH/gA==
url: ${URL_OF_TEXT}
`;

describe(
  'bytes that are not UTF-8 in YAML',
  simulated(() => {
    const store = new Importing();

    for (const command of ['render', 'export'])
      it(`${command} writes them as !!binary, which imports as the same values`, async () => {
        await store.import('a.yaml', FILE);
        const text = await store.output(command, '/p/', '--format', 'yaml');
        expect(text).to.equal(FILE);
        expect(await store.cluster.run(command, '/p/', '--format', 'yaml')).to.include({ err: '' });
        expect(parseYaml(text, { version: '1.1' }).probe).to.deep.equal(Buffer.from([0xff, 0, 0xfe, 1]));
        expect(await store.attempt('b.yaml', text, '--compare')).to.include({ status: 0 });
      });

    slow.it('edit shows them as !!binary, and keeps them when another value changes', async () => {
      await store.store({ probe: `${DATA_URL_PREFIX}/wD+AQ==`, other: `${DATA_URL_PREFIX}/w==` });
      const script = store.cluster.write(
        'editor.sh',
        `sed 's,!!binary /w==,!!binary /g==,' "$1" > "$1.new" && mv "$1.new" "$1"`,
      );
      store.cluster.env.VISUAL = `sh ${script}`;
      await store.output('edit', '/p/', '--format', 'yaml');
      expect(await store.stored()).to.deep.equal({
        probe: `${DATA_URL_PREFIX}/wD+AQ==`,
        other: `${DATA_URL_PREFIX}/g==`,
      });
    });
  }),
);
