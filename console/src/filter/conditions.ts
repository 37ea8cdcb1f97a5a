import { conjunctsOf } from "#core/filter/conjuncts.ts";
import { allowedFieldsOf } from "#core/filter/field.ts";
import { parseFilter } from "#core/filter/parse.ts";
import { printFilter } from "#core/filter/print.ts";
import { and } from "#core/filter/text.ts";

export { and };

/** Quotes a string for a filter, so that it matches only itself. */
export function quote(text: string): string {
  return printFilter({ kind: "text", text });
}

/** The condition that a field has a string value, such as `type = "a.b"` or `tags:"eu"`. */
export function equals(field: string, value: string): string {
  if (field === "severity") return `severity = ${value}`;
  return field === "tags" ? `tags:${quote(value)}` : `${field} = ${quote(value)}`;
}

/** The opposite of a condition. */
export function not(condition: string): string {
  return canonicalConjuncts(`NOT ${condition}`)?.[0] ?? `NOT ${condition}`;
}

/** Whether the filter requires the condition. */
export function requires(filter: string, condition: string): boolean {
  return canonicalConjuncts(filter)?.includes(canonicalConjuncts(condition)?.[0] ?? "") ?? false;
}

/** The tenant to which a filter is limited, or "". */
export function requiredTenant(filter: string): string {
  const parsed = parseFilter(filter);
  if (!parsed.ok || parsed.value === undefined) return "";
  for (const each of conjunctsOf(parsed.value)) {
    if (each.kind !== "compare" || each.op !== "=" || each.value.kind !== "string") continue;
    if (each.field.kind === "extension" && each.field.name === "tenant") return each.value.text;
  }
  return "";
}

/** Limits a filter to a tenant, in place of the one to which it was limited. With "" it has no limit. */
export function withTenant(filter: string, tenant: string): string {
  const rest = withoutCondition(filter, equals("ext.tenant", requiredTenant(filter)));
  return and(rest, tenant && equals("ext.tenant", tenant));
}

/** Adds a condition to a filter, in place of its opposite. */
export function withCondition(filter: string, condition: string): string {
  return requires(filter, condition) ? filter : and(withoutCondition(filter, not(condition)), condition);
}

/** Removes a condition that the filter requires. */
export function withoutCondition(filter: string, condition: string): string {
  if (!requires(filter, condition)) return filter;
  const removed = canonicalConjuncts(condition)?.[0];
  return and(...(canonicalConjuncts(filter) ?? []).filter((each) => each !== removed));
}

function canonicalConjuncts(text: string): string[] | undefined {
  const parsed = parseFilter(text);
  if (!parsed.ok || parsed.value === undefined) return undefined;
  return conjunctsOf(parsed.value).map((each) =>
    each.kind === "or" ? `(${printFilter(each)})` : printFilter(each),
  );
}

/** An error in a filter, with the range of text to underline. */
export interface Problem {
  readonly from: number;
  readonly to: number;
  readonly message: string;
}

/** Checks a filter with the server's own parser. A tenant's filter may use fewer fields. */
export function problemsOf(text: string, tenant?: string): Problem[] {
  const parsed = parseFilter(text, allowedFieldsOf(tenant));
  if (parsed.ok) return [];
  return parsed.violations.map(({ description, metadata }) => {
    const from = Math.min(Number(metadata?.["position"] ?? 0), text.trimEnd().length - 1);
    const token = /^(?:"[^"]*"?|[=!<>]+|[^\s=!<>:()]+|.)/s.exec(text.slice(from))?.[0] ?? "";
    return { from, to: from + token.length, message: description.replace(/^At \d+: /, "") };
  });
}
