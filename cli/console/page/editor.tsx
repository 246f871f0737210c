import { defaultKeymap, history, historyKeymap } from '@codemirror/commands';
import { json } from '@codemirror/lang-json';
import {
  bracketMatching,
  defaultHighlightStyle,
  HighlightStyle,
  syntaxHighlighting,
} from '@codemirror/language';
import { openSearchPanel, search, searchKeymap } from '@codemirror/search';
import { Compartment, EditorState, type Extension, Text } from '@codemirror/state';
import { EditorView, highlightSpecialChars, keymap, lineNumbers, runScopeHandlers } from '@codemirror/view';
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

/** The scope of the shortcuts that also act while the focus is elsewhere on the page. */
const PAGE_SCOPE = 'page';

/** The extensions that start anew with each text, such as the undo history. An open search outlasts them. */
const PER_TEXT = new Compartment();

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
    const editor = createView(parent.current as Element, props.label, () => latest.current.onSave());
    view.current = editor;
    const runShortcut = (event: KeyboardEvent) => {
      if (event.defaultPrevented || document.querySelector('dialog[open]') !== null) return;
      if (runScopeHandlers(editor, event, PAGE_SCOPE)) event.preventDefault();
    };
    addEventListener('keydown', runShortcut);
    return () => {
      removeEventListener('keydown', runShortcut);
      editor.destroy();
    };
  }, []);
  useLayoutEffect(() => {
    if (shown.current?.value === value && shown.current.isReadOnly === isReadOnly) return;
    shown.current = { value, isReadOnly };
    showText(view.current as EditorView, value, isReadOnly, edited => {
      shown.current = { value: edited, isReadOnly };
      latest.current.onChange(edited);
    });
  }, [value, isReadOnly]);

  return <div class="editor" ref={parent} />;
}

function createView(parent: Element, label: string, onSave: () => void): EditorView {
  const save = () => {
    onSave();
    return true;
  };
  return new EditorView({
    parent,
    extensions: [
      PER_TEXT.of([]),
      lineNumbers(),
      highlightSpecialChars(),
      search({ top: true }),
      keymap.of([
        // The browser's own search would find only the lines in view, since no others are rendered.
        { key: 'Mod-f', run: openSearchPanel, scope: PAGE_SCOPE },
        { key: 'Mod-s', run: save, scope: PAGE_SCOPE },
        { key: 'Mod-Enter', run: save },
        ...searchKeymap,
        ...defaultKeymap,
        ...historyKeymap,
      ]),
      EditorView.lineWrapping,
      EditorView.cspNonce.of(STYLE_NONCE),
      EditorView.contentAttributes.of({ 'aria-label': label, tabindex: '0' }),
    ],
  });
}

/** Replaces the text, which is neither reported as an edit nor can be undone. The scroll position stays. */
function showText(
  view: EditorView,
  value: string,
  isReadOnly: boolean,
  onEdit: (value: string) => void,
): void {
  const isCrlf = value.includes('\r\n') && !/\r(?!\n)|(?<!\r)\n/.test(value);
  const lineEnding = isCrlf ? '\r\n' : '\n';
  const text = Text.of(value.split(lineEnding));
  const extensions: Extension = [
    // With mixed line endings, each carriage return is a visible character.
    value.includes('\r') && !isCrlf ? EditorState.lineSeparator.of('\n') : [],
    /^\s*[[{]/.test(value) ? [json(), syntaxHighlighting(HIGHLIGHT_STYLE), bracketMatching()] : [],
    history(),
    EditorState.readOnly.of(isReadOnly),
    protectCiphertext,
    EditorView.updateListener.of(({ docChanged, state: { doc } }) => {
      if (docChanged) onEdit(doc.sliceString(0, doc.length, lineEnding));
    }),
  ];
  const [scrollPosition, { doc, selection }] = [view.scrollSnapshot(), view.state];
  view.dispatch({ effects: PER_TEXT.reconfigure([]) });
  view.dispatch({
    changes: { from: 0, to: doc.length, insert: text },
    selection: { anchor: Math.min(selection.main.head, text.length) },
    effects: scrollPosition,
  });
  view.dispatch({ effects: PER_TEXT.reconfigure(extensions) });
}
