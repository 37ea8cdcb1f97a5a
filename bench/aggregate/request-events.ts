import { type StoredEvent } from "#core/event.ts";

import { CHUNK, END, LOG_PARTITIONS, TOPIC } from "../search/events.ts";
import { createRandom } from "../support/random.ts";

// The events of a metered API. Unlike those of the search benchmarks, every event has every field, and they are small.

/** The type of all these events. */
export const REQUEST_TYPE = "com.acme.api.request";
/** The tenants are `t0`, `t1` and so on. */
export const TENANTS = 11;

const ROUTES = 100;
const USERS = 15_000;
const DEVICES = 100_000;
const DAY_MS = 86_400_000;

/** Like `createChunk`, for the requests of an API. */
export function createRequestChunk(chunk: number, total: number, days: number): readonly StoredEvent[] {
  const random = createRandom(chunk + 1);
  const fraction = (): number => (1 + random(1_000_000_000)) / 1_000_000_001;
  const normal = (): number => Math.sqrt(-2 * Math.log(fraction())) * Math.cos(2 * Math.PI * fraction());
  const first = chunk * CHUNK;
  return Array.from({ length: Math.min(CHUNK, total - first) }, (_, at) => {
    const index = first + at;
    const time = END - days * DAY_MS + Math.floor((index * days * DAY_MS) / total);
    const milliseconds = 120 * Math.exp(normal());
    const payload = {
      route: `/v1/r${random(ROUTES)}`,
      ms: Math.round(milliseconds),
      seconds: Math.round(milliseconds * 1_000) / 1_000_000,
      user: `user-${random(USERS)}`,
      trace: (index + 36 ** 6).toString(36),
      bytesIn: random(1_000_000_000),
      bytesOut: random(1_000_000_000),
    };
    return {
      event: {
        id: String(index),
        source: "/api",
        type: REQUEST_TYPE,
        subject: `devices/${random(DEVICES)}`,
        time: {
          text: new Date(time).toISOString(),
          seconds: Math.floor(time / 1_000),
          nanos: (time % 1_000) * 1_000_000,
        },
        datacontenttype: "application/json",
        dataschema: undefined,
        extensions: new Map([["tenant", `t${random(TENANTS)}`]]),
        data: { bytes: Buffer.from(JSON.stringify(payload)), protoType: undefined },
      },
      acceptTime: time,
      principal: "api",
      traceParent: undefined,
      traceState: undefined,
      position: {
        topic: TOPIC,
        partition: index % LOG_PARTITIONS,
        offset: BigInt(Math.floor(index / LOG_PARTITIONS)),
      },
    };
  });
}
