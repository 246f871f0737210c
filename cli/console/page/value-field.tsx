import type { ComponentChildren } from 'preact';
import { useMemo, useRef } from 'preact/hooks';
import { decodeBinary, typeOfValue } from '../value-type.ts';
import { Editor } from './editor.tsx';
import { useAction } from './hooks.ts';
import { ErrorNotice, formatCount } from './parts.tsx';
import { call } from './requests.ts';

const HEX_PREVIEW_BYTES = 256;
/** Above any value limit, so a larger file is rejected without an upload. The cluster checks the exact limit. */
const MAX_FILE_BYTES = 4_194_304;

interface ValueFieldProps {
  /** The key. Its last segment is the file name of a download. */
  readonly path: string;
  readonly label?: string;
  /** Replaces the type and size of the value in the bar below the editor. */
  readonly status?: ComponentChildren;
  readonly value: string;
  readonly isString?: boolean | undefined;
  readonly isReadOnly: boolean;
  onChange(value: string): void;
  onSave(): void;
}

/** Edits a value: text in an editor, and binary data by replacing it with a file. */
export function ValueField({ path, label = 'Value', status, isString, ...props }: ValueFieldProps) {
  const { value, isReadOnly, onChange } = props;
  const fileInput = useRef<HTMLInputElement>(null);
  const { error, run } = useAction();
  const [type, bytes] = useMemo(
    () => [typeOfValue(value, isString), decodeBinary(value) ?? new TextEncoder().encode(value)] as const,
    [value, isString],
  );
  const upload = (input: HTMLInputElement) =>
    run(async () => {
      const file = input.files?.[0];
      input.value = '';
      if (file === undefined) return;
      if (file.size > MAX_FILE_BYTES)
        throw new Error(`${file.name} is too large for a value: it has ${formatCount(file.size, 'byte')}`);
      const content = new Uint8Array(await file.arrayBuffer());
      const base64 = btoa(Array.from(content, byte => String.fromCharCode(byte)).join(''));
      onChange((await call('encodeFile', { base64 })).value);
    });
  const download = () => {
    const href = URL.createObjectURL(new Blob([bytes], { type: 'application/octet-stream' }));
    Object.assign(document.createElement('a'), { href, download: path.split('/').at(-1) || 'value' }).click();
    URL.revokeObjectURL(href);
  };
  return (
    <>
      <div class="value-field">
        {type === 'binary data' ? (
          <pre class="hex">{formatHex(bytes)}</pre>
        ) : (
          <Editor label={label} {...props} />
        )}
        <div class="value-bar">
          <span class="grow">
            {status ?? `${type.replace(/^a /, '')}, ${formatCount(bytes.length, 'byte')}`}
          </span>
          <button type="button" class="link" onClick={download}>
            Download
          </button>
          {!isReadOnly && (
            <button type="button" class="link" onClick={() => fileInput.current?.click()}>
              Load file…
            </button>
          )}
          <input type="file" hidden ref={fileInput} onChange={event => upload(event.currentTarget)} />
        </div>
      </div>
      <ErrorNotice error={error} />
    </>
  );
}

function formatHex(bytes: Uint8Array): string {
  const pairs = Array.from(bytes.subarray(0, HEX_PREVIEW_BYTES), byte => byte.toString(16).padStart(2, '0'));
  return pairs.join(' ') + (bytes.length > HEX_PREVIEW_BYTES ? ' …' : '');
}
