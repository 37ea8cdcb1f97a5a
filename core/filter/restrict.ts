import { type Visibility } from "../tenants/visibility.ts";
import { conjunctsOf } from "./conjuncts.ts";
import { type Filter } from "./tree.ts";

/** Narrows a filter to the visible events, with a top-level condition that `withoutField` never removes. */
export function restrictFilter(filter: Filter | undefined, visibility: Visibility): Filter | undefined {
  if (visibility.tenant === undefined) return filter;
  const visible: Filter = { kind: "visible", to: visibility };
  return filter === undefined ? visible : { kind: "and", of: [visible, ...conjunctsOf(filter)] };
}

/** Whether {@link restrictFilter} has narrowed the filter to a tenant. */
export function isRestricted(filter: Filter | undefined): boolean {
  return filter !== undefined && conjunctsOf(filter).some(({ kind }) => kind === "visible");
}
