import { precedenceWarnings } from "#core/filter/parse.ts";
import { Notice } from "../ui/feedback.tsx";

/** Shows how a filter is read, if it mixes AND and OR without parentheses. */
export function PrecedenceWarning({ filter }: { readonly filter: string }) {
  const [warning] = precedenceWarnings(filter);
  return warning && <Notice tone="warning">{warning}</Notice>;
}
