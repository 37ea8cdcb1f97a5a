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
import { tokenize } from "../ui/highlighted.tsx";
import { complete } from "./completion.ts";
import { toPlainMessage } from "../ui/message.tsx";
import { problemsOf } from "./conditions.ts";
import { FILTER_SYNTAX, PLACEHOLDER } from "./syntax.ts";

interface EditorOptions {
  readonly label: string;
  /** The input whose text, selection and focus the editor takes over. */
  readonly input: HTMLTextAreaElement;
  readonly facets: () => readonly Facet[];
  readonly onChange: (text: string) => void;
  readonly onSubmit: (text: string) => void;
}

/** Creates a one-line filter editor with highlighting, completion and underlined errors. */
export function createEditor(
  parent: HTMLElement,
  { label, input, facets, onChange, onSubmit }: EditorOptions,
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
  const hadFocus = document.activeElement === input;
  const editor = new EditorView({
    parent,
    doc: input.value,
    selection: { anchor: input.selectionStart, head: input.selectionEnd },
    extensions: [
      EditorView.cspNonce.of(CSP_NONCE),
      EditorView.contentAttributes.of({ "aria-label": label, "aria-multiline": "false", tabindex: "0" }),
      EditorView.lineWrapping,
      EditorView.clipboardInputFilter.of((text) => text.replaceAll(/\s*[\r\n]\s*/g, " ")),
      EditorView.decorations.compute(["doc"], highlight),
      EditorView.decorations.compute(["doc"], underline),
      EditorView.updateListener.of(({ docChanged, state }) => docChanged && onChange(state.doc.toString())),
      placeholder(PLACEHOLDER),
      EditorView.domEventHandlers({ beforeinput: replaceSelection }),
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
  if (hadFocus) editor.focus();
  return editor;
}

/** Chromium would type over a selection by adding a style attribute, which the Content-Security-Policy forbids. */
function replaceSelection({ inputType, data }: InputEvent, view: EditorView): boolean {
  const isEdit = inputType === "insertText" || inputType.startsWith("deleteContent");
  if (!isEdit || view.state.selection.main.empty) return false;
  view.dispatch(view.state.replaceSelection(data ?? ""), {
    userEvent: data === null ? "delete" : "input.type",
  });
  return true;
}

function highlight({ doc }: EditorState): DecorationSet {
  const marks = tokenize(doc.toString(), FILTER_SYNTAX).flatMap(({ from, text, className }) =>
    className === undefined ? [] : [Decoration.mark({ class: className }).range(from, from + text.length)],
  );
  return Decoration.set(marks);
}

function underline({ doc }: EditorState): DecorationSet {
  const marks = problemsOf(doc.toString())
    .filter(({ from, to }) => from >= 0 && to > from)
    .map(({ from, to, message }) =>
      Decoration.mark({ class: "filter-error", attributes: { title: toPlainMessage(message) } }).range(
        from,
        to,
      ),
    );
  return Decoration.set(marks, true);
}
