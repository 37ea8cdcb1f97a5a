import { type KeptLonger } from "#core/retention/exceptions.ts";
import { describeRule } from "#core/retention/wording.ts";
import { type RetentionPlan } from "#core/store/forecast.ts";

import { type StatusFinding } from "../status/finding.ts";

/** Each completes "because it" and "because they". */
const REASONS: Readonly<Record<KeptLonger["reason"], string>> = {
  "no part": "occurred before the short retention began for that source, or while it was interrupted",
  "part dropped": "arrived after the month had expired, or after a wrong clock had expired it",
  "part not listed": "went into the tables or indices of a wider item, which is no longer listed",
};

/** The note in `weir status` and in the console that counts the events of the listed sources that have the long retention. */
export function noteKeptLonger({ keptLonger = [], ...rule }: RetentionPlan): StatusFinding[] {
  if (keptLonger.length === 0) return [];
  const long = `Weir ${describeRule({ ...rule, short: undefined })}, unless the short retention applies.`;
  return [
    {
      code: "EVENTS_KEPT_LONGER",
      status: "note",
      resource: "",
      check: "kept longer",
      title: "Some events of the short retention's sources are kept longer",
      message: [...keptLonger.map(describeCount), long].join(" "),
    },
  ];
}

function describeCount({ pattern, reason, count, isExact }: KeptLonger): string {
  const because = REASONS[reason];
  if (count === 0)
    return `Events of ${pattern} may have the long retention if they ${because}, but counting them took too long.`;
  if (count === 1 && isExact) return `1 event of ${pattern} has the long retention, because it ${because}.`;
  const amount = `${count.toLocaleString("en")}${isExact ? "" : " or more"}`;
  return `${amount} events of ${pattern} have the long retention, because they ${because}.`;
}
