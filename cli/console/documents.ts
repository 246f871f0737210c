import type { Client } from '../../client/client.ts';
import { KEPT_VALUE } from '../../config/document/sensitive.ts';
import { rejectRequest } from '../../src/wire/errors.ts';
import { planDocument } from '../documents/document-edit.ts';
import {
  checkDocumentSize,
  type DocumentFormat,
  describeOmissions,
  readDocument,
} from '../documents/prefix-document.ts';
import { keyPrefix } from '../options/prefix.ts';
import { sendRequest } from '../program/command-context.ts';
import type { DocumentEdit, DocumentName, DocumentView } from './api.ts';
import { type LocatedPlan, writesOf } from './pending-plans.ts';
import { previewWrites } from './prefix-texts.ts';
import { typeChangesIn } from './type-changes.ts';

export async function openDocument(client: Client, { prefix, format }: DocumentName): Promise<DocumentView> {
  const { rev } = await sendRequest({ client }, 'list', { prefix: keyPrefix(prefix), limit: 1 });
  const document = await readDocument(client, prefix, { format: formatOf(format) });
  const { text, version, masked } = document;
  checkDocumentSize(text);
  const mask = masked.length > 0 ? KEPT_VALUE : undefined;
  // One document cannot hold both `app` and `/app`, which would have the same name.
  const unnamed = document.unnamed.filter(key => prefix !== '' || !key.startsWith('/'));
  const keysBelowSlash = document.unnamed.length - unnamed.length;
  return {
    format,
    text,
    version,
    rev,
    mask,
    keysBelowSlash,
    omissions: describeOmissions({ ...document, unnamed }),
  };
}

export async function planDocumentEdit(client: Client, edit: DocumentEdit): Promise<LocatedPlan> {
  const prefix = keyPrefix(edit.prefix);
  const planned = await planDocument(
    client,
    { prefix, format: formatOf(edit.format), version: edit.version },
    edit.text,
  );
  const typeChanges = typeChangesIn(await previewWrites(client, prefix, writesOf(planned.plan, prefix)));
  return { ...planned, target: prefix, source: prefix, typeChanges };
}

function formatOf(name: string): DocumentFormat {
  return name === 'yaml' || name === 'json'
    ? name
    : rejectRequest('BAD_REQUEST', 'the format must be yaml or json');
}
