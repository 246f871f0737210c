import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { Edit } from '../api.ts';
import { useSettled } from './hooks.ts';
import { useDraft } from './kept-state.ts';
import { KeyRulesView } from './key-rules-view.tsx';
import { linkTo } from './routes.ts';
import { SaveDialog } from './save-dialog.tsx';
import { ValueField } from './value-field.tsx';

interface NewKeyDraft {
  /** The name that the form started with. */
  readonly prefix: string;
  readonly key: string;
  readonly value: string;
}

/** All prefixes share one draft, so that *New key* leads back to it from any page. */
export function NewKeyView({ prefix }: { prefix: string }) {
  const { draft, setDraft, clearSubmitted } = useDraft<NewKeyDraft>('new key');
  const form = draft ?? { prefix, key: prefix, value: '' };
  const { key, value } = form;
  const update = (next: NewKeyDraft) => setDraft(next.key === prefix && next.value === '' ? undefined : next);
  const setValue = (text: string) => update({ ...form, value: text });
  const [edit, setEdit] = useState<Edit>();
  const input = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => input.current?.focus(), []);
  const settledKey = useSettled(key);
  const isNamed = key !== '' && !(key === form.prefix && key.endsWith('/'));
  const review = () => isNamed && setEdit({ key, value, mod: 0 });
  const openKey = (path: string) => {
    clearSubmitted(draft);
    // The input is unmounted if the user has navigated away while the write was pending.
    if (input.current !== null) location.replace(linkTo({ path, isPrefix: false }));
  };
  return (
    <>
      <h1>New key</h1>
      <label class="field">
        Key
        <input
          ref={input}
          class="key-name"
          spellcheck={false}
          autocapitalize="off"
          value={key}
          onInput={event => update({ ...form, key: event.currentTarget.value })}
        />
      </label>
      <KeyRulesView path={settledKey} value={value} onChoose={setValue} />
      <ValueField path={key} value={value} isReadOnly={false} onChange={setValue} onSave={review} />
      <div class="actions">
        <button type="button" class="primary" disabled={!isNamed} onClick={review}>
          Review and create…
        </button>
        <button type="button" disabled={draft === undefined} onClick={() => setDraft(undefined)}>
          Discard
        </button>
      </div>
      {edit && (
        <SaveDialog edit={edit} onSaved={() => openKey(edit.key)} onClose={() => setEdit(undefined)} />
      )}
    </>
  );
}
