import {
  type CheckEventsResponse,
  formatEventTypeName,
  type WeirEventTypeClient,
} from "../../sdk/event-types.ts";
import { withRetries } from "../command/retry.ts";
import { type Definition } from "./definition.ts";

/** Which of a type's events to check. Without a limit, they are as many as one call checks. */
export interface Selection {
  readonly filter?: string;
  readonly limit?: number;
}

/** How many of the events that do not match are shown. */
export const MAX_EXAMPLES = 5;

/** Makes a call that runs a schema, and repeats it while the server is too busy for that. */
export function whenNotBusy<T>(call: () => Promise<T>): Promise<T> {
  return withRetries(({ reason }) => reason === "SCHEMA_CAPACITY", call);
}

/** Checks the newest events of a type against a schema, until the limit is reached or no event is left. */
export async function checkEvents(
  client: WeirEventTypeClient,
  { type, schema }: Pick<Definition, "type" | "schema">,
  { filter = "", limit = 0 }: Selection = {},
): Promise<CheckEventsResponse> {
  const check = (pageToken = ""): Promise<CheckEventsResponse> =>
    whenNotBusy(() =>
      client.eventTypes.checkEvents({ name: formatEventTypeName(type), schema, filter, pageToken }),
    );
  let total = await check();
  while (total.truncated && total.checked < limit) {
    const next = await check(total.nextPageToken);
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
