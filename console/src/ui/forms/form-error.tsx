import { useState } from "react";

import { ErrorNotice } from "../feedback.tsx";
import { isSame } from "./merge.ts";

/**
 * Returns a test of whether a form's values, or the part that `pick` returns, are as they were when the error arrived.
 * Once they are not, the error no longer describes them. The values are plain objects, arrays and primitives.
 */
export function useIsUnedited<Values>(
  error: unknown,
  values: Values,
): (pick?: (values: Values) => unknown) => boolean {
  // Not the values that were submitted: an edit during the call would then hide its failure.
  const [failed, setFailed] = useState({ error, values });
  if (failed.error !== error) setFailed({ error, values });
  return (pick = (all) => all) => isSame(pick(failed.values), pick(values));
}

/** Why submitting a form failed, until one of its values is edited. */
export function FormError({ error, values }: { readonly error: unknown; readonly values: unknown }) {
  const isUnedited = useIsUnedited(error, values);
  return isUnedited() ? <ErrorNotice error={error} /> : null;
}
