import { restrictToSource, sourceRequiredBy } from "#frontend/sources/forwarding.ts";
import { problemsOf } from "../../filter/conditions.ts";
import { Notice } from "../../ui/feedback.tsx";

/** Warns if the stored filter matches only a source's events, and the edited one does not. */
export function DroppedSource({ stored, filter }: { readonly stored: string; readonly filter: string }) {
  const source = sourceRequiredBy(stored);
  if (source === undefined || sourceRequiredBy(filter) !== undefined || problemsOf(filter).length > 0)
    return null;
  return (
    <Notice tone="warning">
      Without <code>{restrictToSource("", source)}</code>, any publisher can send this subscription an event
      that looks like the provider's.
    </Notice>
  );
}
