import { toJsonString } from "@bufbuild/protobuf";
import * as fc from "fast-check";
import { expect, it } from "vitest";

import { type CloudEvent } from "#core/event.ts";
import { ReceiptSchema } from "#gen/weir/v1/event_pb.ts";

import { toReceipt } from "../rpc/mappers.ts";
import { receiptJson } from "./receipt-json.ts";

it("writes a receipt exactly as the protobuf library does", async () => {
  const text = fc.string({ unit: "grapheme", minLength: 1 });
  const acceptances = fc.record({
    event: fc.record({ source: text, id: text }).map((event) => event as CloudEvent),
    partitionKey: text,
    position: fc.record({
      topic: text,
      partition: fc.nat(2),
      offset: fc.constantFrom(0n, 1n, 2n ** 62n),
    }),
    acceptTime: fc.constantFrom(0, 1, 120, 999).map((millis) => Date.UTC(2026, 0, 1) + millis),
  });
  await fc.assert(
    fc.property(acceptances, (acceptance) => {
      expect(JSON.stringify(receiptJson(acceptance))).toBe(
        toJsonString(ReceiptSchema, toReceipt(acceptance)),
      );
    }),
    { seed: 1 },
  );
});
