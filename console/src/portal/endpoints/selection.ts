import { conjunctsOf } from "#core/filter/conjuncts.ts";
import { parseStoredFilter } from "#core/filter/parse.ts";
import { printFilter } from "#core/filter/print.ts";
import { type Filter } from "#core/filter/tree.ts";
import { and } from "../../filter/conditions.ts";

/** One event type, or a group: every type that starts with `text`, including those that are added later. */
export interface Pattern {
  readonly text: string;
  readonly isGroup: boolean;
}

/** A type, or a group with its types and subgroups. */
export interface TypeNode extends Pattern {
  readonly children: readonly TypeNode[];
}

/** A filter as the form shows it. */
export interface Selection {
  readonly patterns: readonly Pattern[];
  /** Whatever else the filter requires, or "". */
  readonly condition: string;
}

/** The group of all types. */
export const EVERY_TYPE: Pattern = { text: "", isGroup: true };

const TYPE = { kind: "string", name: "type" } as const;

/** Groups types by their dot-separated parts. A group is left out if it would have one member, or all of them. */
export function treeOf(types: readonly string[]): TypeNode {
  const children = childrenOf(types, "");
  const [first] = children;
  return { ...EVERY_TYPE, children: children.length === 1 && first?.isGroup ? first.children : children };
}

function childrenOf(types: readonly string[], prefix: string): TypeNode[] {
  const groups = Map.groupBy(types, (type) => type.slice(0, type.indexOf(".", prefix.length) + 1));
  return [...groups].flatMap(([text, members]) => {
    if (text === "") return members.map((type) => ({ text: type, isGroup: false, children: [] }));
    const children = childrenOf(members, text);
    return children.length === 1 ? children : [{ text, isGroup: true, children }];
  });
}

/** Whether `outer` matches every type that `inner` does. */
export function covers(outer: Pattern, inner: Pattern): boolean {
  return outer.isGroup ? inner.text.startsWith(outer.text) : !inner.isGroup && inner.text === outer.text;
}

/** Whether one of the patterns matches a type. */
export function includesType(patterns: readonly Pattern[], type: string): boolean {
  return patterns.some((pattern) => covers(pattern, { text: type, isGroup: false }));
}

/** Selects or clears a node. Clearing part of a selected group keeps the group's other members in `root`. */
export function toggle(
  patterns: readonly Pattern[],
  root: TypeNode,
  node: Pattern,
  isOn: boolean,
): Pattern[] {
  const others = patterns.filter((pattern) => !covers(node, pattern));
  if (isOn) return [...others, { text: node.text, isGroup: node.isGroup }];
  const rest = (group: Pattern, each: TypeNode): Pattern[] => {
    if (covers(node, each)) return [];
    if (covers(group, each) && !covers(each, node)) return [{ text: each.text, isGroup: each.isGroup }];
    return each.children.flatMap((child) => rest(group, child));
  };
  return others.flatMap((pattern) => (covers(pattern, node) ? rest(pattern, root) : [pattern]));
}

/** A pattern as people read it, such as "com.acme.order.*". */
export function labelOf({ text, isGroup }: Pattern): string {
  if (text === "") return "All events";
  return isGroup ? `${text}*` : text;
}

/** Splits a filter into its choice of types and the rest. */
export function selectionOf(filter: string): Selection {
  const parsed = parseStoredFilter(filter);
  if (!parsed.ok || parsed.value === undefined) return { patterns: [EVERY_TYPE], condition: filter };
  const conjuncts = conjunctsOf(parsed.value);
  const choice = conjuncts.find((each) => patternsOf(each) !== undefined);
  const [first, ...more] = conjuncts.filter((each) => each !== choice);
  return {
    patterns: (choice && patternsOf(choice)) ?? [EVERY_TYPE],
    condition:
      first === undefined
        ? ""
        : printFilter(more.length === 0 ? first : { kind: "and", of: [first, ...more] }),
  };
}

function patternsOf(filter: Filter): Pattern[] | undefined {
  switch (filter.kind) {
    case "or": {
      const each = filter.of.map(patternsOf);
      return each.every((patterns) => patterns !== undefined) ? each.flat() : undefined;
    }
    case "compare":
    case "glob": {
      if (filter.field.kind !== "string" || filter.field.name !== "type") return undefined;
      if (filter.kind === "compare")
        return filter.op === "=" && filter.value.kind === "string"
          ? [{ text: filter.value.text, isGroup: false }]
          : undefined;
      const [text = "", ...after] = filter.runs;
      return text.endsWith(".") && after.length === 1 && after[0] === ""
        ? [{ text, isGroup: true }]
        : undefined;
    }
    case "and":
    case "not":
    case "visible":
    case "erased":
    case "numeric":
    case "present":
    case "text":
      return undefined;
  }
}

/** The filter that matches the condition and one of the patterns, of which there must be at least one. */
export function filterOf(patterns: readonly Pattern[], condition = ""): string {
  if (patterns.some((pattern) => covers(pattern, EVERY_TYPE))) return condition;
  const conditions = patterns.map(({ text, isGroup }) =>
    printFilter(
      isGroup
        ? { kind: "glob", field: TYPE, runs: [text, ""] }
        : { kind: "compare", field: TYPE, op: "=", value: { kind: "string", text } },
    ),
  );
  return and(conditions.sort().join(" OR "), condition);
}
