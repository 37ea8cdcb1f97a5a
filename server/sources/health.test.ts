import { create } from "@bufbuild/protobuf";
import { type Timestamp, timestampFromMs } from "@bufbuild/protobuf/wkt";
import { expect, test } from "vitest";

import { SourceSchema } from "#gen/weir/v1/source_pb.ts";
import { onlyRejects } from "./health.ts";

const NOW = Date.UTC(2026, 0, 1);

const ago = (hours: number | undefined): Timestamp | undefined =>
  hours === undefined ? undefined : timestampFromMs(NOW - hours * 3_600_000);

// Each time is in hours before now.
test.each<[string, { changed?: number; accepted?: number; handshake?: number; rejected?: number }, boolean]>([
  ["has had no request", {}, false],
  ["has never accepted a request", { rejected: 1 }, true],
  ["got junk after its latest event", { accepted: 23, rejected: 0 }, false],
  ["got junk after its handshake", { handshake: 2, rejected: 1 }, false],
  ["has accepted nothing for a day", { accepted: 25, rejected: 1 }, true],
  ["got junk more than a day ago", { rejected: 25 }, false],
  ["rejects since its secret was changed", { accepted: 3, changed: 2, rejected: 1 }, true],
  ["was corrected after its last rejection", { rejected: 2, changed: 1 }, false],
])(
  "a source that %s, %j, only rejects: %s",
  (_, { changed = 100, accepted, handshake, rejected }, expected) => {
    const source = create(SourceSchema, {
      updateTime: ago(changed),
      health: {
        lastAcceptTime: ago(accepted),
        lastHandshakeTime: ago(handshake),
        lastRejection: { time: ago(rejected) },
      },
    });
    expect(onlyRejects(source, NOW)).toBe(expected);
  },
);

test.each([
  [0.5, { reason: "SIGNATURE_MISMATCH" }, true],
  [0.5, { reason: "TIME_OUT_OF_WINDOW" }, true],
  [0.5, { reason: "TOO_LARGE", verified: true }, true],
  [0.5, { reason: "SIGNATURE_MISSING" }, false],
  [0.5, { reason: "SIGNATURE_MISMATCH", time: ago(1) }, false],
  [0.2, { reason: "SIGNATURE_MISMATCH" }, false],
])(
  "a source that last accepted %s hours ago and rejected %o only rejects: %s",
  (hours, rejection, expected) => {
    const health = { lastAcceptTime: ago(hours), lastRejection: { time: ago(0), ...rejection } };
    expect(onlyRejects(create(SourceSchema, { health }), NOW)).toBe(expected);
  },
);
