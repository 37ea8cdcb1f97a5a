import { expect, it } from "vitest";

import { createRedactor } from "./redaction.ts";

const redact = createRedactor(["T1/Zq81hTw0x", "v=1&sig=Kd83%2FLm29xPa4", "Bearer sk_live_4f9a", "on"]);

it.each([
  ["Cannot POST /T1/Zq81hTw0x?v=1&sig=Kd83%2FLm29xPa4", "Cannot POST /…?…"],
  [String.raw`{"path": "\/T1\/Zq81hTw0x"}`, String.raw`{"path": "\/T1\/…"}`],
  ["/login?next=%2FT1%2FZq81hTw0x", "/login?next=%2FT1%2F…"],
  ["?v=1&amp;sig=Kd83/Lm29xPa4", "?v=1&amp;sig=Kd83/…"],
  ["Invalid API key: sk_live_4f9a", "Invalid API key: …"],
  ["Bearer authentication is on", "Bearer authentication is on"],
])("shows %s as %s", (text, shown) => {
  expect(redact({ status: 302, preview: text, headers: { location: text, "retry-after": "1" } })).toEqual({
    status: 302,
    preview: shown,
    headers: { location: shown, "retry-after": "1" },
  });
});
