import { setTimeout as sleep } from "node:timers/promises";

import { Pool } from "undici";

import { encodeStructuredJson, STRUCTURED_JSON } from "#core/cloudevents/structured-json.ts";
import { parseTimestamp } from "#core/encoding/timestamp.ts";
import { type StoredEvent } from "#core/event.ts";

import { type Installation } from "../../support/installation.ts";

/** Events per second. */
export const RATE = 500;
const CONNECTIONS = 32;

/** Posts each event in a request of its own, with the current time. It keeps to {@link RATE} without waiting for responses. */
export async function sendAtRate(
  { port, token }: Installation,
  events: readonly StoredEvent[],
): Promise<void> {
  const pool = new Pool(`http://127.0.0.1:${port}`, { connections: CONNECTIONS });
  const headers = { authorization: `Bearer ${token}`, "content-type": STRUCTURED_JSON };
  async function post(body: Uint8Array): Promise<void> {
    const response = await pool.request({ method: "POST", path: "/v1/events", headers, body });
    const text = await response.body.text();
    if (response.statusCode >= 300) throw new Error(`The server returned ${response.statusCode}: ${text}`);
  }
  const began = performance.now();
  const responses: Promise<void>[] = [];
  for (const [at, { event }] of events.entries()) {
    const early = began + (at * 1_000) / RATE - performance.now();
    if (early > 0) await sleep(early);
    responses.push(post(encodeStructuredJson({ ...event, time: parseTimestamp(new Date().toISOString()) })));
  }
  await Promise.all(responses);
  await pool.close();
}
