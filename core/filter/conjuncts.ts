import { type Filter } from "./tree.ts";

/** The parts of a filter that every match fulfils: those that AND joins at its top, else itself. */
export function conjunctsOf(filter: Filter): readonly Filter[] {
  return filter.kind === "and" ? filter.of : [filter];
}
