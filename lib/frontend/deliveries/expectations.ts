import { type Duration, durationMs } from "@bufbuild/protobuf/wkt";

import { type Delivery, DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { formatMillis } from "../duration.ts";

// What the CLI and the console both say about the events that a subscription expects.

/** The kinds of subscription that have no destination, by the field that makes them. "expect_every" has no deliveries either. */
export type ExpectationKind = "expect" | "expect_every";

/** Words, with the user's filters and fields between them. */
export type Sentence = readonly (string | { readonly code: string })[];

/** The two fields of a `match`. A quoted name may contain "=". */
const FIELD_PAIR = /^((?:"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[^="'])*)=(.*)$/s;

/** What a subscription without a destination expects. Undefined if it has a destination. */
export function expectationKindOf(subscription: Subscription): ExpectationKind | undefined {
  const { destination, retry, expect, expectEvery } = subscription;
  if (destination.case !== undefined) return undefined;
  if (expect) return "expect";
  // Only the retry policy shows that a newer server sent a kind of destination that this version does not know.
  return expectEvery && !retry ? "expect_every" : undefined;
}

/** Whether a subscription has no destination, and only expects events. */
export function isExpectation(subscription: Subscription): boolean {
  return expectationKindOf(subscription) !== undefined;
}

/** Whether a subscription gets deliveries. One that only watches for silence gets none. */
export function hasDeliveries(subscription: Subscription): boolean {
  return expectationKindOf(subscription) !== "expect_every";
}

/** The field of the first event and the field of its follow-up that must be equal, or undefined if they are matched by cause. */
export function matchedFieldsOf(match: string): readonly [first: string, followUp: string] | undefined {
  if (match === "cause") return undefined;
  const [, first = match, followUp = match] = FIELD_PAIR.exec(match) ?? [];
  return [first.trim(), followUp.trim()];
}

/** One sentence for each thing that a subscription expects. */
export function describeExpectations({ filter, expect, expectEvery }: Subscription): Sentence[] {
  const matching = filter === "" ? [] : [" that matches ", { code: filter }];
  const format = (duration: Duration): string => formatMillis(durationMs(duration));
  const sentences: Sentence[] = [];
  if (expect)
    sentences.push([
      "Each event",
      ...matching,
      ` should be followed within ${format(expect.within!)} by one that matches `,
      { code: expect.filter },
      ...describeMatch(expect.match),
      ".",
    ]);
  if (expectEvery)
    sentences.push(["An event", ...matching, ` should come at least every ${format(expectEvery)}.`]);
  return sentences;
}

function describeMatch(match: string): Sentence {
  const fields = matchedFieldsOf(match);
  if (fields === undefined) return [" and names it as its cause"];
  const [first, followUp] = fields;
  if (first !== followUp)
    return [" and whose ", { code: followUp }, " equals the first event's ", { code: first }];
  return [" with the same ", first === "subject" ? first : { code: first }];
}

/** What to call the state of an expectation's delivery. Undefined for other deliveries, and if the usual name fits. */
export function followUpStateOf(
  delivery: Pick<Delivery, "state"> & Partial<Pick<Delivery, "deadlineTime" | "overdue">>,
): "followed up" | "overdue" | "not checked yet" | undefined {
  const { state, deadlineTime, overdue } = delivery;
  if (deadlineTime === undefined) return undefined;
  if (state === DeliveryState.DELIVERED) return "followed up";
  if (state !== DeliveryState.PENDING) return undefined;
  return overdue ? "overdue" : "not checked yet";
}
