import { mayMatch } from "../filter/may-match.ts";
import { nodeTest } from "../filter/nodes.ts";
import { createGlob } from "../filter/strings.ts";
import { type Comparison, type Filter, type Glob } from "../filter/tree.ts";

/** Events of which only the source pattern and the possible types are known. */
export interface EventsOfPattern {
  readonly pattern: string;
  readonly types: readonly string[] | "any";
}

/** Whether a filter can match one of the events. False is certain. */
export function mayMatchEvents(filter: Filter | undefined, { pattern, types }: EventsOfPattern): boolean {
  const candidates = types === "any" ? [undefined] : types;
  return candidates.some((type) => mayMatch(filter, (condition) => resultOf(condition, pattern, type)));
}

/** The result of a single condition, or undefined if the pattern and the type do not decide it. */
function resultOf(condition: Filter, pattern: string, type: string | undefined): boolean | undefined {
  if (condition.kind === "visible")
    return type === undefined || condition.to.publicTypes.has(type) ? undefined : false;
  if (condition.kind !== "compare" && condition.kind !== "glob") return undefined;
  const name = condition.field.kind === "string" ? condition.field.name : undefined;
  if (name === "type") return type === undefined ? undefined : resultFor(condition, type);
  if (name !== "source") return undefined;
  return pattern.endsWith("*")
    ? resultForPrefix(condition, pattern.slice(0, -1))
    : resultFor(condition, pattern);
}

function resultFor(condition: Comparison | Glob, text: string): boolean {
  const matches =
    condition.kind === "glob" ? createGlob(condition.runs) : nodeTest(condition.op, condition.value);
  return matches(text);
}

/** The result for every text that begins with a prefix, or undefined if it may differ among them. */
function resultForPrefix(condition: Comparison | Glob, prefix: string): boolean | undefined {
  if (condition.kind === "compare") {
    const isAmongThem = condition.value.kind === "string" && condition.value.text.startsWith(prefix);
    // All of them are on the same side of a value that lacks the prefix.
    return isAmongThem ? undefined : resultFor(condition, prefix);
  }
  const [start = "", ...rest] = condition.runs;
  if (prefix.startsWith(start)) return rest.join("") === "" ? true : undefined;
  return start.startsWith(prefix) ? undefined : false;
}
