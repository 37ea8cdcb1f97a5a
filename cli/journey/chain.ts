import { styleText } from "node:util";

import {
  type ChainEvent,
  type GetEventChainResponse,
  type WeirClient,
  weirErrorOf,
} from "../../sdk/index.ts";
import { type ChainDelivery, deliveriesIn, hasLinks, stopsOf } from "../../lib/frontend/journey/chain.ts";
import { Code, hasCode } from "../command/failure.ts";
import { jsonLine } from "../command/json.ts";
import { adviceOn } from "../deliveries/advice.ts";
import { withoutControls } from "../output/control-characters.ts";
import { deliveryAsJson, unsuccessfulAsJson } from "./deliveries.ts";
import { type Found, timeOf } from "./explain.ts";

const COLOURS = { done: "green", scheduled: "cyan", waiting: "yellow", stopped: "red" } as const;

/**
 * Returns an event's chain, or undefined if it is in none or is not stored. Any other failure
 * is only reported, because the event itself was found.
 */
export async function fetchChain(
  client: WeirClient,
  { name, time, journey }: Found,
): Promise<GetEventChainResponse | undefined> {
  if (journey.event === undefined) return undefined;
  try {
    const chain = await client.search.getEventChain({ name, time: time ?? timeOf(journey) });
    return hasLinks(chain) ? chain : undefined;
  } catch (error) {
    const failure = weirErrorOf(error);
    if (failure === undefined) throw error;
    if (!hasCode(failure, Code.NotFound))
      process.stderr.write(`The event's chain is not shown: ${withoutControls(failure.message)}\n`);
    return undefined;
  }
}

/** Draws a chain as a tree, followed by what it leaves out and where it stopped. */
export function describeChain(chain: GetEventChainResponse): string {
  const stops = stopsOf(chain).flatMap((stop) => [
    coloured(stop),
    ...(stop.delivery ? adviceOn(stop.delivery) : []).map((line) => `  ${line}`),
  ]);
  const notes = chain.notes.map((note) => withoutControls(note));
  return [["Chain:", ...drawTree(chain.events)], notes, stops]
    .map((lines) => (lines.length === 0 ? "" : `\n${lines.join("\n")}\n`))
    .join("");
}

/** Formats a chain as one JSON line. */
export function chainAsJson(chain: GetEventChainResponse): string {
  const events = chain.events.map(
    ({ event, cause, depth, unattached, deliveries, unsuccessfulDeliveries }) => ({
      name: event?.name,
      type: event?.cloudEvent?.type,
      time: event?.timeText,
      cause,
      depth,
      unattached,
      deliveries: deliveries.map(deliveryAsJson),
      unsuccessfulDeliveries: unsuccessfulDeliveries.map(unsuccessfulAsJson),
    }),
  );
  const stops = stopsOf(chain).map(({ text }) => text);
  return jsonLine({ chain: { stops, events, truncated: chain.truncated, notes: chain.notes } });
}

function drawTree(events: readonly ChainEvent[]): string[] {
  // What precedes the lines below the latest event at each depth.
  const margins: string[] = [];
  return events.flatMap((each, index) => {
    const { event, depth, requested, unattached } = each;
    const later = events.slice(index + 1);
    const isLast = later.find((other) => other.depth <= depth)?.depth !== depth;
    const branch = depth === 0 ? "" : margins[depth - 1] + (isLast ? "└─ " : "├─ ");
    margins[depth] = depth === 0 ? "" : margins[depth - 1] + (isLast ? "   " : "│  ");
    const margin = margins[depth] + (later[0]?.depth === depth + 1 ? "│ " : "  ");
    const title = [
      styleText("bold", withoutControls(event?.cloudEvent?.type ?? "")),
      styleText("dim", withoutControls(event?.name ?? "")),
      ...(requested ? ["(this event)"] : []),
      ...(unattached && depth === 0 ? ["(unattached)"] : []),
    ];
    return [branch + title.join(" "), ...deliveriesIn(each).map((delivery) => margin + coloured(delivery))];
  });
}

function coloured({ progress, text }: ChainDelivery): string {
  return styleText(COLOURS[progress], withoutControls(text));
}
