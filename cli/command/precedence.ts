import { precedenceWarnings } from "../../lib/frontend/search/precedence.ts";
import { withoutControls } from "../output/control-characters.ts";

/** Warns on standard error about each filter that mixes AND and OR without parentheses. */
export function warnOfPrecedence(...filters: readonly string[]): void {
  for (const warning of precedenceWarnings(...filters))
    process.stderr.write(`Warning: ${withoutControls(warning)}\n`);
}
