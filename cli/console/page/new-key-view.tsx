import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { Edit } from '../api.ts';
import { useSettled, useUnloadWarning } from './hooks.ts';
import { KeyRulesView } from './key-rules-view.tsx';
import { linkTo } from './routes.ts';
import { SaveDialog } from './save-dialog.tsx';
import { ValueField } from './value-field.tsx';

export function NewKeyView({ prefix }: { prefix: string }) {
  const [key, setKey] = useState(prefix);
  const [value, setValue] = useState('');
  const [edit, setEdit] = useState<Edit>();
  const input = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => input.current?.focus(), []);
  const settledKey = useSettled(key);
  useUnloadWarning(value !== '');
  const isNamed = key !== '' && !(key === prefix && prefix.endsWith('/'));
  const review = () => isNamed && setEdit({ key, value, mod: 0 });
  const openKey = (path: string) => {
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
          onInput={event => setKey(event.currentTarget.value)}
        />
      </label>
      <KeyRulesView path={settledKey} value={value} onChoose={setValue} />
      <ValueField path={key} value={value} isReadOnly={false} onChange={setValue} onSave={review} />
      <div class="actions">
        <button type="button" class="primary" disabled={!isNamed} onClick={review}>
          Review and create…
        </button>
      </div>
      {edit && (
        <SaveDialog edit={edit} onSaved={() => openKey(edit.key)} onClose={() => setEdit(undefined)} />
      )}
    </>
  );
}
