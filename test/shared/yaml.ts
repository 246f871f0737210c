import { parse } from 'yaml';
import { DATA_URL_PREFIX } from '../../src/wire/data-url.ts';

/** Parses YAML into what JSON has for the same document, where a `!!binary` value is its data URL. */
export function parseYamlAsJson(text: string): ReturnType<typeof JSON.parse> {
  return parse(text, (_, value) =>
    Buffer.isBuffer(value) ? DATA_URL_PREFIX + value.toString('base64') : value,
  );
}
