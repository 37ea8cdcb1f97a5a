// The search interface. server/ imports nothing else from this folder: planner/, row-groups/ and the SQL builders are internal.

export { type Facet, type FacetField, facetEvents } from "./facets.ts";
export { type Cursor, type EventOrder } from "./planner/plan.ts";
export { requiredTerms } from "./planner/required-terms.ts";
export { type EventKey, exportEvents, getEvent, SEARCH_SETTINGS, searchEvents } from "./search.ts";
export { countEvents, type Histogram, histogramEvents, MAX_BUCKETS } from "./summaries.ts";
