import { defaultKeymap, history, historyKeymap } from '@codemirror/commands';
import { json } from '@codemirror/lang-json';
import {
  bracketMatching,
  defaultHighlightStyle,
  HighlightStyle,
  syntaxHighlighting,
} from '@codemirror/language';
import { EditorState } from '@codemirror/state';
import { EditorView, highlightSpecialChars, keymap, lineNumbers } from '@codemirror/view';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { protectCiphertext } from './ciphertext.ts';

const STYLE_NONCE = document.querySelector<HTMLMetaElement>('meta[name=style-nonce]')?.content ?? '';

/** CodeMirror's classes of tokens, in colours that follow the colour scheme. */
const HIGHLIGHT_STYLE = HighlightStyle.define(
  defaultHighlightStyle.specs.flatMap(({ tag }) => {
    const name = /\b(string|literal|bool|keyword)\b/.exec(String(tag))?.[1];
    return name === undefined ? [] : [{ tag, class: name === 'string' ? 'token-string' : 'token-literal' }];
  }),
);

interface EditorProps {
  readonly label: string;
  readonly value: string;
  readonly isReadOnly: boolean;
  onChange(value: string): void;
  onSave(): void;
}

/** A text editor that preserves every character that the user did not edit, including line endings. */
export function Editor(props: EditorProps) {
  const parent = useRef<HTMLDivElement>(null);
  const view = useRef<EditorView | undefined>(undefined);
  const latest = useRef(props);
  latest.current = props;
  /** What the editor contains. If the `value` prop differs, the parent has replaced the value. */
  const shown = useRef<{ value: string; isReadOnly: boolean } | undefined>(undefined);
  const { value, isReadOnly } = props;

  useLayoutEffect(() => {
    if (shown.current?.value === value && shown.current.isReadOnly === isReadOnly) return;
    shown.current = { value, isReadOnly };
    const isCrlf = value.includes('\r\n') && !/\r(?!\n)|(?<!\r)\n/.test(value);
    const save = () => {
      latest.current.onSave();
      return true;
    };
    const state = EditorState.create({
      doc: value,
      extensions: [
        // With mixed line endings, each carriage return is a visible character.
        value.includes('\r') && !isCrlf ? EditorState.lineSeparator.of('\n') : [],
        /^\s*[[{]/.test(value) ? [json(), syntaxHighlighting(HIGHLIGHT_STYLE), bracketMatching()] : [],
        lineNumbers(),
        highlightSpecialChars(),
        history(),
        keymap.of([
          { key: 'Mod-s', run: save },
          { key: 'Mod-Enter', run: save },
          ...defaultKeymap,
          ...historyKeymap,
        ]),
        EditorState.readOnly.of(isReadOnly),
        protectCiphertext,
        EditorView.lineWrapping,
        EditorView.cspNonce.of(STYLE_NONCE),
        EditorView.contentAttributes.of({ 'aria-label': props.label, tabindex: '0' }),
        EditorView.updateListener.of(({ docChanged, state: { doc } }) => {
          if (!docChanged) return;
          shown.current = { value: doc.sliceString(0, doc.length, isCrlf ? '\r\n' : '\n'), isReadOnly };
          latest.current.onChange(shown.current.value);
        }),
      ],
    });
    if (view.current === undefined)
      view.current = new EditorView({ state, parent: parent.current as Element });
    else view.current.setState(state);
  }, [value, isReadOnly]);
  useLayoutEffect(() => () => view.current?.destroy(), []);

  return <div class="editor" ref={parent} />;
}
