import {
  acceptCompletion,
  autocompletion,
  closeCompletion,
  moveCompletionSelection,
} from "@codemirror/autocomplete";
import { history, historyKeymap } from "@codemirror/commands";
import { type EditorState } from "@codemirror/state";
import { Decoration, type DecorationSet, EditorView, keymap, placeholder } from "@codemirror/view";

import { type Facet } from "#sdk/index.ts";
import { CSP_NONCE } from "../api/environment.ts";
import { complete } from "./completion.ts";
import { problemsOf } from "./conditions.ts";

interface EditorOptions {
  readonly label: string;
  readonly facets: () => readonly Facet[];
  readonly onChange: (text: string) => void;
  readonly onSubmit: (text: string) => void;
}

/** Creates a one-line filter editor with highlighting, completion and underlined errors. */
export function createEditor(
  parent: HTMLElement,
  { label, facets, onChange, onSubmit }: EditorOptions,
): EditorView {
  const submit = (view: EditorView): boolean => {
    closeCompletion(view);
    onSubmit(view.state.doc.toString().trim());
    return true;
  };
  const leave = (view: EditorView): boolean => {
    view.contentDOM.blur();
    return true;
  };
  return new EditorView({
    parent,
    extensions: [
      EditorView.cspNonce.of(CSP_NONCE),
      EditorView.contentAttributes.of({ "aria-label": label, "aria-multiline": "false", tabindex: "0" }),
      EditorView.lineWrapping,
      EditorView.clipboardInputFilter.of((text) => text.replaceAll(/\s*[\r\n]\s*/g, " ")),
      EditorView.decorations.compute(["doc"], highlight),
      EditorView.decorations.compute(["doc"], underline),
      EditorView.updateListener.of(({ docChanged, state }) => docChanged && onChange(state.doc.toString())),
      placeholder('Filter, such as type = "com.acme.*" severity >= WARN'),
      history(),
      autocompletion({
        override: [(context) => complete(context, facets())],
        icons: false,
        // Enter runs the filter unless the user has picked a suggestion.
        selectOnOpen: false,
        activateOnCompletion: ({ apply }) => typeof apply === "string" && /[=:] ?$/.test(apply),
        interactionDelay: 0,
      }),
      keymap.of([
        { key: "Enter", run: submit, shift: submit },
        {
          key: "Tab",
          run: (view) =>
            acceptCompletion(view) || (moveCompletionSelection(true)(view) && acceptCompletion(view)),
        },
        { key: "Escape", run: leave },
        ...historyKeymap,
      ]),
    ],
  });
}

const TOKENS =
  /(?<string>"(?:[^"\\]|\\.)*"?|'(?:[^'\\]|\\.)*'?)|(?<keyword>\b(?:AND|OR|NOT)\b)|(?<field>[a-z_][\w.[\]*-]*(?=\s*[=!<>:]))|(?<number>-?\d[\w.:+-]*)|[\w.*/-]+/g;

function highlight({ doc }: EditorState): DecorationSet {
  const marks = [...doc.toString().matchAll(TOKENS)].flatMap(({ 0: text, index, groups = {} }) => {
    const kind = Object.keys(groups).find((name) => groups[name] !== undefined);
    return kind === undefined
      ? []
      : [Decoration.mark({ class: `syntax-${kind}` }).range(index, index + text.length)];
  });
  return Decoration.set(marks);
}

function underline({ doc }: EditorState): DecorationSet {
  const marks = problemsOf(doc.toString())
    .filter(({ from, to }) => from >= 0 && to > from)
    .map(({ from, to, message }) =>
      Decoration.mark({ class: "filter-error", attributes: { title: message } }).range(from, to),
    );
  return Decoration.set(marks, true);
}
