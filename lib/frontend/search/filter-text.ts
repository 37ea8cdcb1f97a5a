export { withoutReadings } from "#core/filter/parse.ts";
export { and } from "#core/filter/text.ts";
