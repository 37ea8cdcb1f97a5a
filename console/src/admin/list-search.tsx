import { useRef, useState } from "react";

import { useKeys } from "../lib/keys.ts";
import { useUrlState } from "../lib/url-state.ts";
import { TextField } from "../ui/forms/fields.tsx";
import { setListParams } from "./navigation.tsx";

interface ListSearchProps {
  /** The query parameter that holds the text. */
  readonly param: string;
  readonly label: string;
  readonly placeholder: string;
  readonly mono?: boolean;
}

/** A toolbar field that narrows a list. It applies on Enter or when it loses focus, and the key / focuses it. */
export function ListSearch({ param, ...field }: ListSearchProps) {
  const [applied] = useUrlState(param);
  const [draft, setDraft] = useState<string>();
  const input = useRef<HTMLInputElement>(null);
  useKeys({ "/": () => input.current?.focus() });
  const apply = (): void => {
    if (draft !== undefined && draft.trim() !== applied) setListParams({ [param]: draft.trim() });
    setDraft(undefined);
  };
  return (
    <form
      onSubmit={(event) => {
        event.preventDefault();
        apply();
      }}
    >
      <TextField
        hideLabel
        ref={input}
        {...field}
        value={draft ?? applied}
        onChange={setDraft}
        onBlur={apply}
      />
    </form>
  );
}
