/** A text field with highlighting, line numbers and its own undo history. */
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { json } from "@codemirror/lang-json";
import { yaml } from "@codemirror/lang-yaml";
import { bracketMatching, HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { Compartment } from "@codemirror/state";
import { EditorView, keymap, lineNumbers } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import { useLayoutEffect, useRef } from "preact/hooks";
import type { Syntax } from "./syntax.ts";

const LANGUAGES = { text: [], json: json(), yaml: yaml() };
const SETTINGS = new Compartment();
const COLORS = HighlightStyle.define([
  { tag: tags.propertyName, color: "var(--accent)" },
  { tag: tags.string, color: "var(--good)" },
  { tag: [tags.number, tags.bool, tags.null], color: "var(--warn)" },
  { tag: tags.comment, color: "var(--muted)" },
]);
const THEME = EditorView.theme({
  "&": { maxHeight: "50vh" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { font: "12.5px/1.6 var(--mono)" },
  ".cm-content": { minHeight: "200px", padding: "8px 0", caretColor: "var(--text)" },
  ".cm-gutters": { border: "none", background: "var(--inset)", color: "var(--muted)" },
});

/** Chromium would keep the look of replaced text by an inline style, which our policy forbids. */
const REPLACE_SELECTION = EditorView.domEventHandlers({
  beforeinput(event, view) {
    // Only in Chromium does a shadow root have this method.
    const selection = (view.root as Partial<Document>).getSelection?.();
    if (event.inputType !== "insertText" || selection?.type !== "Range") return false;
    // The editor may not know of a new selection yet.
    if (view.state.selection.main.empty) {
      const range = selection.getRangeAt(0);
      const anchor = view.posAtDOM(range.startContainer, range.startOffset);
      view.dispatch({
        selection: { anchor, head: view.posAtDOM(range.endContainer, range.endOffset) },
      });
    }
    view.dispatch(view.state.replaceSelection(event.data ?? ""), { userEvent: "input.type" });
    return true;
  },
});

export function CodeInput(props: {
  label: string;
  text: string;
  syntax: Syntax;
  onInput: (text: string) => void;
}) {
  const { label, text, syntax } = props;
  const host = useRef<HTMLDivElement>(null);
  const editor = useRef<EditorView | null>(null);
  useLayoutEffect(() => {
    // In a shadow root, CodeMirror needs no <style> element, which our security policy forbids.
    const parent = host.current!.attachShadow({ mode: "open" });
    const extensions = [
      lineNumbers(),
      history(),
      bracketMatching(),
      keymap.of([...defaultKeymap, ...historyKeymap]),
      syntaxHighlighting(COLORS),
      THEME,
      REPLACE_SELECTION,
      SETTINGS.of([]),
      EditorView.lineWrapping,
      EditorView.updateListener.of(({ docChanged, state }) => {
        if (docChanged) props.onInput(state.doc.toString());
      }),
    ];
    const view = (editor.current = new EditorView({ doc: text, parent, extensions }));
    return () => view.destroy();
  }, []);
  useLayoutEffect(() => {
    const attributes = EditorView.contentAttributes.of({ "aria-label": label, tabindex: "0" });
    editor.current!.dispatch({ effects: SETTINGS.reconfigure([LANGUAGES[syntax], attributes]) });
  }, [syntax, label]);
  useLayoutEffect(() => {
    const { doc } = editor.current!.state;
    if (doc.toString() === text) return;
    editor.current!.dispatch({ changes: { from: 0, to: doc.length, insert: text } });
  }, [text]);
  // The page's shortcuts cannot see that the target in the shadow root is a text field.
  return <div class="code-input" ref={host} onKeyDown={(event) => event.stopPropagation()} />;
}
