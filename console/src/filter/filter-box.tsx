import "./filter-box.css";

import { type EditorView } from "@codemirror/view";
import { Search } from "lucide-react";
import { useEffect, useEffectEvent, useRef, useState } from "react";

import { type Facet } from "#sdk/index.ts";
import { useKeys } from "../lib/keys.ts";
import { problemsOf } from "./conditions.ts";
import { createEditor } from "./editor.ts";

interface FilterBoxProps {
  readonly label: string;
  /** Replaces the text whenever it changes. */
  readonly value: string;
  /** The values to suggest. */
  readonly facets?: readonly Facet[] | undefined;
  readonly onChange?: (text: string) => void;
  /** Called on Enter, if the filter is valid. */
  readonly onSubmit?: (text: string) => void;
}

/** How long typing must pause before an error is spelled out. */
const PROBLEM_DELAY_MS = 900;

/** An input for a filter. The key / focuses it. */
export function FilterBox({ label, value, facets = [], onChange, onSubmit }: FilterBoxProps) {
  const container = useRef<HTMLDivElement>(null);
  const editor = useRef<EditorView>(undefined);
  const [problem, setProblem] = useState<string>();
  const latest = useEffectEvent(() => ({ facets, onChange, onSubmit }));

  useEffect(() => {
    let timer: ReturnType<typeof setTimeout> | undefined;
    const view = createEditor(container.current as HTMLElement, {
      label,
      facets: () => latest().facets,
      onChange(text) {
        latest().onChange?.(text);
        setProblem(undefined);
        clearTimeout(timer);
        timer = setTimeout(() => setProblem(problemsOf(text)[0]?.message), PROBLEM_DELAY_MS);
      },
      onSubmit(text) {
        const [first] = problemsOf(text);
        setProblem(first?.message);
        if (first === undefined) latest().onSubmit?.(text);
      },
    });
    editor.current = view;
    return () => {
      clearTimeout(timer);
      view.destroy();
    };
  }, [label]);

  useEffect(() => {
    const view = editor.current;
    if (view === undefined || view.state.doc.toString().trim() === value.trim()) return;
    const text = view.state.toText(value);
    view.dispatch({
      changes: { from: 0, to: view.state.doc.length, insert: text },
      selection: { anchor: text.length },
    });
  }, [label, value]);

  useKeys({ "/": () => editor.current?.focus() });
  return (
    <div className="filter-box">
      <div className="filter-input" data-invalid={problem !== undefined || undefined}>
        <Search />
        <div ref={container} className="grow" />
        <kbd aria-hidden>/</kbd>
      </div>
      <p className="text-danger" role="status">
        {problem}
      </p>
    </div>
  );
}
