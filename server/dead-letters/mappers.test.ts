import { create, toBinary } from "@bufbuild/protobuf";
import { expect, test } from "vitest";

import { ListDeadLettersResponseSchema } from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { truncateText } from "#postgres/db/encoding/text.ts";
import { DEAD_LETTER_TEXT_BYTES, PREVIEW_BYTES } from "#postgres/dead-letters/insert.ts";

import { toDeadLetterMessage } from "./mappers.ts";

/** The default message size limit of `buf curl` and gRPC clients. */
const MESSAGE_LIMIT = 4 * 1024 * 1024;

test("the largest possible page fits in one message", () => {
  const longest = (name: keyof typeof DEAD_LETTER_TEXT_BYTES): string =>
    truncateText("\u0001".repeat(2_000_000), DEAD_LETTER_TEXT_BYTES[name]);
  const topic = "t".repeat(249);
  const position = { topic, partition: 2 ** 31 - 1, offset: 2n ** 63n - 1n };
  const letter = toDeadLetterMessage({
    ...position,
    group: "g".repeat(249),
    reason: "INVALID_ATTRIBUTES",
    detail: longest("detail"),
    time: 253_402_300_799_999_999n,
    recordTime: 253_402_300_799_999_999n,
    replayTime: 253_402_300_799_999_999n,
    attempt: 2 ** 31 - 1,
    replays: 2 ** 31 - 1,
    letterTopic: topic,
    letterPosition: position,
    state: "DISMISSED",
    dismissal: { time: 253_402_300_799_999_999n, principal: longest("principal"), note: "n".repeat(1_024) },
    attributes: {
      source: longest("source"),
      id: longest("id"),
      type: longest("type"),
      subject: longest("subject"),
    },
    principal: longest("principal"),
    valueSize: 2 ** 31 - 1,
    preview: new Uint8Array(PREVIEW_BYTES),
    keyPreview: new Uint8Array(PREVIEW_BYTES),
  });
  const page = create(ListDeadLettersResponseSchema, { deadLetters: Array(200).fill(letter) });
  expect(toBinary(ListDeadLettersResponseSchema, page).length).toBeLessThan(MESSAGE_LIMIT);
});
