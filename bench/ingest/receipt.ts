import { create, toJsonString } from "@bufbuild/protobuf";
import { timestampFromDate } from "@bufbuild/protobuf/wkt";

import { type Receipt, ReceiptSchema, Stage } from "#gen/weir/v1/event_pb.ts";
import { CreateEventResponseSchema } from "#gen/weir/v1/ingest_pb.ts";

/** The receipt that the baselines return. It has the same length as Weir's. */
export const RECEIPT: Receipt = create(ReceiptSchema, {
  name: "events/%2Fbench%2Fsource-00:bench-00000000",
  partitionKey: "/bench/source-00",
  position: { topic: "bench.events.00000000", partition: 7, offset: 1_234_567n },
  stage: Stage.ACCEPTED,
  acceptTime: timestampFromDate(new Date()),
});

/** The same receipt, as the HTTP binding encodes it. */
export const RECEIPT_JSON: string = toJsonString(
  CreateEventResponseSchema,
  create(CreateEventResponseSchema, { receipt: RECEIPT }),
);
