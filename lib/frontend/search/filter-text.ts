export { expandLists } from "#core/filter/expand-lists.ts";
export { withoutReadings } from "#core/filter/parse.ts";
export { and } from "#core/filter/text.ts";
