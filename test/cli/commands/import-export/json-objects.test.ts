import { Readable } from 'node:stream';
import { expect } from 'chai';
import { type JsonObject, jsonObjects } from '../../../../cli/commands/import-export/json-objects.ts';

async function objectsOf(text: string, chunkLength: number): Promise<JsonObject[]> {
  const chunks = text.match(new RegExp(`.{1,${chunkLength}}`, 'gs')) ?? [];
  const objects: JsonObject[] = [];
  for await (const object of jsonObjects(Readable.from(chunks))) objects.push(object);
  return objects;
}

describe('the objects of a JSON text that arrives in chunks', () => {
  it('are the same wherever the chunks end', async () => {
    const objects = [
      { text: '{"a":"\\"}\\\\",\n"b":{}}', line: 2 },
      { text: '{}', line: 4 },
    ];
    const text = `[\n${objects.map(object => object.text).join(' ,\n')}]\n`;
    for (let length = 1; length <= text.length; length += 1)
      expect(await objectsOf(text, length), `chunks of ${length}`).to.deep.equal(objects);
  });
});
