import { randomUUID } from "node:crypto";

import { type Weir } from "../weir.ts";

/** Publishes a new event over plain HTTP. */
export function postEvent(
  { baseUrl }: Pick<Weir, "baseUrl">,
  token: string,
  source = "/keys",
): Promise<Response> {
  const event = {
    specversion: "1.0",
    id: randomUUID(),
    source,
    type: "tried",
    time: new Date().toISOString(),
  };
  return fetch(`${baseUrl}/v1/events`, {
    method: "POST",
    headers: { authorization: `Bearer ${token}`, "content-type": "application/cloudevents+json" },
    body: JSON.stringify(event),
  });
}
