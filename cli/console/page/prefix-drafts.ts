/* Unsaved documents and policies. Like the drafts of keys, they survive navigation, but not a page reload. */
import { useState } from 'preact/hooks';

const drafts = new Map<string, unknown>();

addEventListener('beforeunload', event => drafts.size > 0 && event.preventDefault());

export function usePrefixDraft<Draft>(kind: 'document' | 'policy', prefix: string) {
  const id = `${kind} ${prefix}`;
  const [, rerender] = useState({});
  const setDraft = (draft: Draft | undefined) => {
    if (draft === undefined) drafts.delete(id);
    else drafts.set(id, draft);
    rerender({});
  };
  return {
    draft: drafts.get(id) as Draft | undefined,
    setDraft,
    /** Clears the draft that was saved. Text that was typed while the write was pending is kept. */
    clearSubmitted: (submitted: Draft | undefined) => drafts.get(id) === submitted && setDraft(undefined),
  };
}
