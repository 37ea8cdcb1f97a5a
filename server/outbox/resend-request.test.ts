import { create } from "@bufbuild/protobuf";
import { expect, test } from "vitest";
import { ResendOutboxEntriesRequestSchema } from "#gen/weir/admin/v1/outbox_pb.ts";
import { readResendRequest, toResendToken } from "./resend-request.ts";

test("a resend has the page tokens of 0.9.0", () => {
  const pageToken = "3000000.AgAAAAAAHoSAAAAAAAAAAAAAAAAHf_gAAAAAAADPpq-R";
  const request = create(ResendOutboxEntriesRequestSchema, {
    parent: "outboxes/shop",
    since: { seconds: 1n },
    pageToken,
  });
  const rest = { publishedAt: 2_000_000n, seq: 7n, until: 3_000_000n };
  expect(readResendRequest(request).rest).toEqual(rest);
  expect(toResendToken(request, rest)).toBe(pageToken);
});
