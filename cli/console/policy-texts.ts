import type { PolicyTexts } from './api.ts';

interface Settings {
  readonly keepVersions?: number | undefined;
  readonly sensitive?: readonly string[] | undefined;
  readonly schema?: string | undefined;
}

/** A policy as its form shows it. The page and the server share this, so they agree on which fields were edited. */
export function policyTextsOf({ keepVersions, sensitive = [], schema }: Settings = {}): PolicyTexts {
  return {
    keepVersions: String(keepVersions ?? ''),
    sensitive: sensitive.join('\n'),
    schema: schema === undefined ? '' : JSON.stringify(JSON.parse(schema), null, 2),
  };
}
