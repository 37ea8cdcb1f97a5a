// The search interface. server/ imports nothing else from this folder: planner/, row-groups/ and the SQL builders are internal.

export { type Facet, type FacetField, facetEvents } from "./facets.ts";
export { summarizeWithin } from "./partial-summary.ts";
export { type Cursor, type EventOrder } from "./planner/plan.ts";
export { requiredTerms } from "./planner/required-terms.ts";
export {
  type Continuation,
  cursorOf,
  type EventKey,
  exportEvents,
  getEvent,
  type Page,
  SEARCH_SETTINGS,
  searchEvents,
  searchPage,
} from "./search.ts";
export { type Budget } from "./slices.ts";
export { countEvents, type Histogram, histogramEvents, MAX_BUCKETS } from "./summaries.ts";
