import { randomUUID } from "node:crypto";
import { timestampNow } from "@bufbuild/protobuf/wkt";

import { Stage } from "#gen/weir/v1/event_pb.ts";

import { type Installation } from "../support/installation.ts";

/** Publishes an event of the source /shop for each payload, and waits until all are stored. */
export async function store(
  { clients }: Installation,
  payloads: readonly unknown[],
  batchSize: number = 250,
): Promise<void> {
  for (let at = 0; at < payloads.length; at += batchSize) {
    const events = payloads.slice(at, at + batchSize).map((payload) => ({
      specVersion: "1.0",
      id: randomUUID(),
      source: "/shop",
      type: "com.acme.order.paid",
      attributes: { time: { attr: { case: "ceTimestamp", value: timestampNow() } as const } },
      data: { case: "textData", value: JSON.stringify(payload) } as const,
    }));
    const { results } = await clients.ingest.batchCreateEvents({ events, waitFor: Stage.STORED });
    if (results.some(({ outcome }) => outcome.case !== "receipt" || outcome.value.stage !== Stage.STORED))
      throw new Error("A batch of the benchmark was not stored.");
  }
}
