import { styleText } from "node:util";

import { NoDeliveryReason } from "../../sdk/deliveries.ts";
import {
  attributeOf,
  formatTenantName,
  type GetEventJourneyResponse,
  type WeirClient,
  weirErrorOf,
} from "../../sdk/index.ts";
import { hasDeliveries } from "../../lib/frontend/deliveries/expectations.ts";
import { Code, hasCode } from "../command/failure.ts";
import { jsonLine } from "../command/json.ts";
import { type Timestamp } from "../command/time.ts";
import { withoutControls } from "../output/control-characters.ts";
import { deliveryAsJson, describeDelivery, nameIn } from "./deliveries.ts";

/** What ExplainDelivery says about one subscription. */
export type Answer = Awaited<ReturnType<WeirClient["deliveries"]["explainDelivery"]>> & {
  readonly subscription: string;
};

/** An event, and its journey. */
export interface Found {
  readonly name: string;
  /** The time that the user gave. */
  readonly time: Timestamp | undefined;
  readonly journey: GetEventJourneyResponse;
}

/** How many subscriptions are explained without being named. */
export const MAX_EXPLAINED = 10;
/** How many are asked about, to find those that nearly got the event among those for other types. */
const MAX_ASKED = 40;
const MORE = "More subscriptions have no delivery. Name one with --subscription.";

interface Answers {
  readonly answers: readonly Answer[];
  readonly note?: string | undefined;
}

/** Asks why a subscription did not get an event. Returns nothing if the journey already shows its delivery. */
export async function explainOne(
  client: WeirClient,
  { name, time, journey }: Found,
  subscription: string,
): Promise<readonly Answer[]> {
  // A position can select another event than the first with the name.
  const request = { subscription, event: name, time: time ?? timeOf(journey) };
  const answer = await client.deliveries.explainDelivery(request);
  return answer.delivery && deliveriesIn(journey).includes(answer.delivery.name)
    ? []
    : [{ ...answer, subscription }];
}

/**
 * Asks why subscriptions that could have got a stored event did not: those of its tenant, and the caller's own. Those for
 * other types come last.
 * Returns nothing if the token lacks the scope. A failed call does not fail the lookup of the
 * event: `note` says why answers are missing.
 */
export async function explainOthers(client: WeirClient, found: Found, isTenant: boolean): Promise<Answers> {
  const { answers, note } = await askOthers(client, found, isTenant);
  const rank = ({ reason }: Answer): number => Number(reason === NoDeliveryReason.OTHER_TYPE);
  return {
    answers: answers.toSorted((a, b) => rank(a) - rank(b)).slice(0, MAX_EXPLAINED),
    note: note ?? (answers.length > MAX_EXPLAINED ? MORE : undefined),
  };
}

async function askOthers(client: WeirClient, found: Found, isTenant: boolean): Promise<Answers> {
  const { journey } = found;
  const answers: Answer[] = [];
  if (!journey.stations.some(({ station }) => station.case === "stored")) return { answers };
  const delivered = deliveriesIn(journey);
  const tenant = isTenant ? undefined : attributeOf(journey.event?.cloudEvent, "tenant");
  const pageSize = delivered.length + MAX_ASKED + 1;
  for (const parent of tenant === undefined ? [""] : [formatTenantName(tenant), ""]) {
    try {
      const { subscriptions } = await client.subscriptions.listSubscriptions({
        parent,
        pageSize,
        includeExpectations: true,
      });
      for (const { name } of subscriptions.filter(hasDeliveries)) {
        if (delivered.some((each) => each.startsWith(`${name}/`))) continue;
        if (answers.length === MAX_ASKED) return { answers, note: MORE };
        answers.push(...(await explainOne(client, found, name).catch(ignoreDeleted)));
      }
    } catch (error) {
      const failure = weirErrorOf(error);
      if (failure === undefined) throw error;
      // The parent is invalid if the event's tenant attribute is no tenant id.
      if (hasCode(failure, Code.PermissionDenied, Code.InvalidArgument)) continue;
      return { answers, note: `Not every missing delivery is explained: ${failure.message}` };
    }
  }
  return { answers };
}

/** Formats answers as text. Several subscriptions whose filters do not match share one line. */
export function describeAnswers(answers: readonly Answer[]): string {
  const unmatched = answers.filter(
    ({ reason }) => reason === NoDeliveryReason.OTHER_TYPE || reason === NoDeliveryReason.FILTER_MISMATCH,
  );
  if (unmatched.length < 2) return answers.map(describeAnswer).join("");
  const names = unmatched.map(({ subscription }) =>
    withoutControls(subscription.replace(/^subscriptions\//, "")),
  );
  const others = answers.filter((answer) => !unmatched.includes(answer)).map(describeAnswer);
  return `${others.join("")}Not matched by the filters of ${names.join(", ")}. To see why, add --subscription ID.\n`;
}

function describeAnswer({ subscription, delivery, reason, message }: Answer): string {
  if (delivery !== undefined) return `${describeDelivery(delivery)}\n`;
  const label = reason === NoDeliveryReason.DELIVERY_REMOVED ? "delivery no longer kept" : "no delivery";
  return `${withoutControls(subscription)}: ${styleText("yellow", label)}. ${withoutControls(message)}\n`;
}

/** Formats an answer as a JSON line. */
export function answerAsJson({ subscription, delivery, reason, message }: Answer): string {
  if (delivery !== undefined) return jsonLine({ delivery: deliveryAsJson(delivery) });
  return jsonLine({ noDelivery: { subscription, reason: nameIn(NoDeliveryReason, reason), message } });
}

function ignoreDeleted(error: unknown): [] {
  if (!hasCode(weirErrorOf(error), Code.NotFound)) throw error;
  return [];
}

function deliveriesIn({ stations }: GetEventJourneyResponse): readonly string[] {
  return stations.flatMap(({ station }) => (station.case === "delivery" ? [station.value.name] : []));
}

/** The time that identifies a journey's event. */
export function timeOf({ event }: GetEventJourneyResponse): Timestamp | undefined {
  const attribute = event?.cloudEvent?.attributes["time"]?.attr;
  return attribute?.case === "ceTimestamp" ? attribute.value : event?.receiveTime;
}
