import "./filter-box.css";

import type { EditorView } from "@codemirror/view";
import { Search } from "lucide-react";
import { type FocusEvent, useEffect, useEffectEvent, useRef, useState } from "react";

import { type Facet } from "#sdk/index.ts";
import { useKeys } from "../lib/keys.ts";
import { Highlighted } from "../ui/highlighted.tsx";
import { Message } from "../ui/message.tsx";
import { problemsOf } from "./conditions.ts";
import { FILTER_SYNTAX, PLACEHOLDER } from "./syntax.ts";

interface FilterBoxProps {
  readonly label: string;
  /** Replaces the text whenever it changes. */
  readonly value: string;
  /** The values to suggest. */
  readonly facets?: readonly Facet[] | undefined;
  readonly onChange?: (text: string) => void;
  /** Called on Enter, if the filter is valid. */
  readonly onSubmit?: (text: string) => void;
  /** Called with the text, valid or not, when the user turns to something else on the page, before that is clicked. */
  readonly onLeave?: (text: string) => void;
}

/** How long typing must pause before an error is spelled out. */
const PROBLEM_DELAY_MS = 900;

/**
 * An input for a filter. The key / focuses it. The editor is large, so it loads only when the user points at the box or
 * focuses it. Until then a plain input stands in.
 */
export function FilterBox({ label, value, facets = [], onChange, onSubmit, onLeave }: FilterBoxProps) {
  const container = useRef<HTMLDivElement>(null);
  const input = useRef<HTMLTextAreaElement>(null);
  const [editor, setEditor] = useState<EditorView>();
  const [isWanted, setWanted] = useState(false);
  const [text, setText] = useState(value);
  const [problem, setProblem] = useState<string>();

  const change = (next: string): void => {
    setText(next);
    setProblem(undefined);
    onChange?.(next);
  };
  const submit = (filter: string): void => {
    const [first] = problemsOf(filter);
    setProblem(first?.message);
    if (first === undefined) onSubmit?.(filter);
  };
  const latest = useEffectEvent(() => ({ label, text, editor, facets, change, submit }));

  useEffect(() => {
    if (!isWanted) return undefined;
    const created = import("./editor.ts").then(
      ({ createEditor }) => {
        if (container.current === null || input.current === null) return undefined;
        const view = createEditor(container.current, {
          label: latest().label,
          input: input.current,
          facets: () => latest().facets,
          onChange: (typed) => latest().change(typed),
          onSubmit: (filter) => latest().submit(filter),
        });
        setEditor(view);
        return view;
      },
      // If the editor cannot be loaded, the plain input keeps working.
      () => undefined,
    );
    return () => void created.then((view) => view?.destroy());
  }, [isWanted]);

  useEffect(() => {
    const current = latest();
    if (current.text.trim() === value.trim()) return;
    if (current.editor === undefined) current.change(value);
    else
      current.editor.dispatch({ changes: { from: 0, to: current.editor.state.doc.length, insert: value } });
  }, [value]);

  useEffect(() => {
    const timer = setTimeout(() => setProblem(problemsOf(text)[0]?.message), PROBLEM_DELAY_MS);
    return () => clearTimeout(timer);
  }, [text]);

  useKeys({
    "/"() {
      input.current?.setSelectionRange(text.length, text.length);
      editor?.dispatch({ selection: { anchor: editor.state.doc.length } });
      (editor ?? input.current)?.focus();
    },
  });
  const load = (): void => setWanted(true);
  const blur = ({ currentTarget, relatedTarget }: FocusEvent): void => {
    if (!document.hasFocus() || currentTarget.contains(relatedTarget)) return;
    const leave = (): void => onLeave?.(text.trim());
    // If the page changed while the button is down, the click could miss its target.
    if (document.body.matches(":active")) addEventListener("mouseup", leave, { once: true, capture: true });
    else leave();
  };
  return (
    <div className="filter-box">
      <div
        className="filter-input"
        data-invalid={problem !== undefined || undefined}
        onPointerEnter={load}
        onFocus={load}
        onBlur={blur}
      >
        <Search />
        <div ref={container} className="grow">
          {editor === undefined && (
            <div className="filter-plain">
              <div aria-hidden>
                <Highlighted text={text} syntax={FILTER_SYNTAX} />
              </div>
              <textarea
                ref={input}
                aria-label={label}
                rows={1}
                spellCheck={false}
                placeholder={PLACEHOLDER}
                value={text}
                onChange={({ target }) => change(target.value)}
                onKeyDown={(event) => {
                  if (event.key !== "Enter") return;
                  event.preventDefault();
                  submit(text.trim());
                }}
              />
            </div>
          )}
        </div>
        <kbd aria-hidden>/</kbd>
      </div>
      <p className="text-danger" role="status">
        {problem !== undefined && <Message text={problem} />}
      </p>
    </div>
  );
}
