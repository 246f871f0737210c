/* What the user has entered in a form. It survives navigation, but is kept only in memory, because it may be secret. */
import { useState } from 'preact/hooks';

const drafts = new Map<string, unknown>();
const options = new Map<string, unknown>();

addEventListener('beforeunload', event => drafts.size > 0 && event.preventDefault());

/** An unsaved document, policy or new key. While there is one, the browser asks before it leaves the page. */
export function useDraft<Draft>(id: string) {
  const [draft, setDraft] = useEntry<Draft>(drafts, id);
  return {
    draft,
    setDraft,
    /** Clears the draft that was saved. Text that was typed while the write was pending is kept. */
    clearSubmitted: (submitted: Draft | undefined) => drafts.get(id) === submitted && setDraft(undefined),
  };
}

/** Like `useState`, for an input that is not worth that question, such as an option of a promotion. */
export function useKeptState<Value>(id: string, initial: Value): [Value, (value: Value) => void] {
  const [value = initial, setValue] = useEntry<Value>(options, id);
  return [value, setValue];
}

function useEntry<Value>(entries: Map<string, unknown>, id: string) {
  const [, rerender] = useState({});
  const setValue = (value: Value | undefined) => {
    if (value === undefined) entries.delete(id);
    else entries.set(id, value);
    rerender({});
  };
  return [entries.get(id) as Value | undefined, setValue] as const;
}
