import { mayMatch } from "../filter/may-match.ts";
import { nodeTest } from "../filter/nodes.ts";
import { createGlob } from "../filter/strings.ts";
import { type Comparison, type Filter, type Glob } from "../filter/tree.ts";

// Decides whether a filter can match events of which little is known. For events of /devices/* with the type "ping":
//
//   source = "/api"         never matches, because that source lacks the prefix
//   source = "/devices/7"   may match
//   type = "order"          never matches
//   data.amount > 5         may match, because the payloads are unknown

/** Events of which only the source pattern and the possible types are known. */
export interface EventsOfPattern {
  readonly pattern: string;
  readonly types: readonly string[] | "any";
}

/** Whether a filter can match one of the events. If this returns false, none matches. If it returns true, one may. */
export function mayMatchEvents(filter: Filter | undefined, { pattern, types }: EventsOfPattern): boolean {
  // Undefined stands for an unknown type.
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
    const valueHasPrefix = condition.value.kind === "string" && condition.value.text.startsWith(prefix);
    // If the value lacks the prefix, every text with the prefix sorts on the same side of it as the prefix itself does.
    return valueHasPrefix ? undefined : resultFor(condition, prefix);
  }
  // For the prefix "/devices/", the glob "/dev*" always matches, "/dev*7" and "/devices/7*" may match, and "/api*" never does.
  const [globStart = "", ...laterRuns] = condition.runs;
  const hasOnlyStart = laterRuns.every((run) => run === "");
  if (prefix.startsWith(globStart)) return hasOnlyStart ? true : undefined;
  return globStart.startsWith(prefix) ? undefined : false;
}
