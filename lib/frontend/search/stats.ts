import { parseFilter } from "#core/filter/parse.ts";
import { type Stats } from "#sdk/index.ts";

/** How a group without a value is shown. */
export const NO_VALUE = "(none)";

const STORING_BEHIND =
  "Some accepted events may not be stored yet, and only stored events are counted. Check `weir status`, and try again.";

/** Beyond this many decimal places, one sum does not make the others longer. */
const MAX_PADDING = 6;

/** Returns a function that writes these sums with separators and equally many decimal places. It never rounds. */
export function createSumFormat(sums: readonly (string | undefined)[]): (sum: string) => string {
  const places = sums.reduce((most, sum) => Math.max(most, sum?.split(".")[1]?.length ?? 0), 0);
  return (sum) => {
    const [whole = "", fraction = ""] = sum.split(".");
    const padded = fraction.padEnd(Math.min(places, MAX_PADDING), "0");
    return whole.replaceAll(/\B(?=(?:\d{3})+$)/g, ",") + (padded && `.${padded}`);
  };
}

/** Says why a result may be incomplete, in a sentence or two for each reason. `sum` is the summed field. */
export function describeGaps(stats: Stats, sum: string | undefined): string[] {
  const { missing, notNumbers, erased, possiblyErased, keptSince } = stats;
  if (stats.complete) return [];
  const some = (count: number, one: string, many: string, rest: string): string[] =>
    count === 0 ? [] : [`${count.toLocaleString("en")} ${count === 1 ? one : many} ${rest}`];
  return [
    ...(stats.storingBehind ? [STORING_BEHIND] : []),
    ...some(missing, "event has", "events have", `no ${sum}.`),
    ...some(notNumbers, "event has", "events have", `a value in ${sum} that is not a number.`),
    ...some(
      erased,
      "event was",
      "events were",
      "erased. Such an event is counted, but has no subject or payload to group by or to sum.",
    ),
    ...some(
      possiblyErased,
      "erased event is",
      "erased events are",
      "not counted, but may have matched before.",
    ),
    ...(keptSince === undefined
      ? []
      : [
          `No events from before ${keptSince.toISOString().split("T")[0]} (UTC) are stored. If there were any, retention has removed them. To leave those days out, start at ${keptSince.toISOString()}.`,
        ]),
  ];
}

/** Names each field of `by` that no event has, because it is probably misspelt. */
export function describeAbsentFields({ groups }: Stats, by: readonly string[]): string[] {
  return by
    .filter((_, index) => groups.length > 0 && groups.every(({ key }) => key[index] === null))
    .map((name) => `No matching event has a value in ${name}. Check its spelling.`);
}

/** The errors in a filter. Check it before adding conditions, which could change its errors or even make it valid. */
export function filterErrors(filter: string): string[] {
  const parsed = parseFilter(filter);
  return parsed.ok ? [] : parsed.violations.map(({ description }) => description);
}
