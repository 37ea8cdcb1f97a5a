import {
  type CheckEventsResponse,
  formatEventTypeName,
  type WeirEventTypeClient,
} from "../../sdk/event-types.ts";
import { type Definition } from "./definition.ts";

/** Which of a type's events to check. Without a limit, they are as many as one call checks. */
export interface Selection {
  readonly filter?: string;
  readonly limit?: number;
}

/** How many of the events that do not match are shown. */
export const MAX_EXAMPLES = 5;

/** Checks the newest events of a type against a schema, until the limit is reached or no event is left. */
export async function checkEvents(
  client: WeirEventTypeClient,
  { type, schema }: Pick<Definition, "type" | "schema">,
  { filter = "", limit = 0 }: Selection = {},
): Promise<CheckEventsResponse> {
  const request = { name: formatEventTypeName(type), schema, filter };
  let total = await client.eventTypes.checkEvents(request);
  while (total.truncated && total.checked < limit) {
    const next = await client.eventTypes.checkEvents({ ...request, pageToken: total.nextPageToken });
    total = {
      ...next,
      checked: total.checked + next.checked,
      invalid: total.invalid + next.invalid,
      erased: total.erased + next.erased,
      examples: total.examples.length < MAX_EXAMPLES ? [...total.examples, ...next.examples] : total.examples,
    };
  }
  return total;
}
