import { type Event, Summary, type WeirClient } from "../../../sdk/index.ts";

/** Yields all matching events as messages, without their data. */
export async function* searchAll(client: WeirClient, filter: string): AsyncIterable<Event> {
  const request = { filter, pageSize: 500, summaries: [Summary.NONE], allowPartial: true };
  let pageToken = "";
  do {
    const page = await client.search.searchEvents({ ...request, pageToken });
    yield* page.events;
    pageToken = page.nextPageToken;
  } while (pageToken !== "");
}
