import { type Filter } from "./tree.ts";

/** The operands of a top-level AND, or else the filter itself. Every matching event satisfies all of them. */
export function conjunctsOf(filter: Filter): readonly Filter[] {
  return filter.kind === "and" ? filter.of : [filter];
}
