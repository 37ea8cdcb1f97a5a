import { replaceEqualDeep } from "@tanstack/react-query";
import { useState } from "react";

import { fieldLabel } from "../../api/errors.ts";
import { CodeBlock } from "../details.tsx";
import { Notice } from "../feedback.tsx";

interface EditOptions<Stored, Values> {
  /** What the fields hold. At first, that is what `valuesOf` returns for the stored version. */
  readonly values: Values;
  readonly valuesOf: (stored: Stored) => Values;
  readonly read: () => Promise<Stored>;
  /** Puts someone else's changes into the fields. */
  readonly merge: (changes: Partial<Values>, latest: Stored) => void;
}

/** Whether two plain objects, arrays or primitives have the same content. */
export const isSame = (a: unknown, b: unknown): boolean => replaceEqualDeep(a, b) === a;

/** Keeps a form from overwriting changes that its user has not seen, and from losing the user's own. */
export function useEdit<Stored, Values extends object>(options: EditOptions<Stored, Values>) {
  const { values, valuesOf, read, merge } = options;
  const [base, setBase] = useState(values);
  const [contested, setContested] = useState<readonly (readonly [string, unknown])[]>([]);

  async function readLatest(): Promise<Stored> {
    const latest = await read();
    const stored = valuesOf(latest);
    const differs = (key: string, a: Values, b: Values): boolean =>
      !isSame(a[key as keyof Values], b[key as keyof Values]);
    const theirs = Object.entries(stored).filter(
      ([key]) => differs(key, base, stored) && differs(key, values, stored),
    );
    if (theirs.length === 0) return latest;
    const { both = [], onlyTheirs = [] } = Object.groupBy(theirs, ([key]) =>
      differs(key, base, values) ? "both" : "onlyTheirs",
    );
    merge(Object.fromEntries(onlyTheirs) as Partial<Values>, latest);
    setBase(stored);
    setContested(both);
    throw new Error(
      "Nothing was saved, because this was changed while you were editing. The form now has those changes and yours. Check it, and save again.",
    );
  }

  return {
    isDirty: !isSame(base, values),
    /** Returns the version to write over. If someone else has changed a field, it merges that and throws instead. */
    readLatest,
    /** Shows the stored values of the fields that both have changed. */
    conflicts: contested.map(([key, value]) => (
      <Notice key={key} tone="warning">
        <strong>{fieldLabel(key)}</strong> was also changed elsewhere. Saving replaces that with yours.
        {typeof value === "string" && <CodeBlock label="The saved value" text={value || "(empty)"} />}
      </Notice>
    )),
  };
}
