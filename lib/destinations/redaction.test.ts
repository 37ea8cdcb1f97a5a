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

const LONG = "Qm9vbGVhbiBhbGdlYnJh/R2Vvcmdl+MTgxNQ7xW2pZ0kT4yU6vN8";
const SECRETS = ["a/b/c/d/e/f/g/h/i/j/k/l", "Zq81hTw0x", LONG];

it.each([...SECRETS, encodeURIComponent(LONG)])("shows no more of %s if the text is cut in it", (secret) => {
  const hide = createRedactor(SECRETS);
  const whole = `${"~".repeat(20)}${secret}${"~".repeat(20)}`;
  const shown = hide({ status: 500, preview: whole }).preview!;
  expect(shown).toMatch(/^~{20}…(%2F…%2B…)?~{20}$/);
  for (let length = 0; length <= whole.length; length += 1) {
    const { preview } = hide({ status: 500, preview: whole.slice(0, length), isCut: true });
    expect(preview).toBe(shown.slice(0, preview!.length));
    const padding = "~".repeat(4_096 - length);
    const location = hide({ status: 302, preview: "", headers: { location: `${padding}${whole}~` } }).headers!
      .location!;
    expect(location).toBe((padding + shown).slice(0, location.length));
  }
});

it("shows no start of a secret where an earlier redactor has cut the text", () => {
  const [first, second] = [createRedactor(["an-access-token"]), createRedactor(["Zq81hTw0x"])];
  for (let padding = 4_040; padding < 4_100; padding += 1) {
    const location = `${"~".repeat(padding)}Zq81hTw0x${"~".repeat(100)}`;
    const result = second(
      first({ status: 302, preview: location.slice(0, 4_096), isCut: true, headers: { location } }),
    );
    expect(`${result.preview}${result.headers!.location}`).not.toContain("Z");
  }
});

it("hides secrets that overlap", () => {
  const hide = createRedactor(["first-shared", "shared-second"]);
  expect(hide({ status: 500, preview: "a first-shared-second b" }).preview).toBe("a … b");
});

it.each([[[]], [SECRETS]])("keeps 4 KiB of a Location at most", (credentials) => {
  const { headers } = createRedactor(credentials)({
    status: 302,
    preview: "",
    headers: { location: "x".repeat(60_000) },
  });
  expect(headers!.location).toMatch(/^x{4081,4096}$/);
});
