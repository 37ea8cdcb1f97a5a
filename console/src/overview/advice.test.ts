import { expect, test } from "vitest";

import { piecesOf } from "./advice.ts";

const toMarkdown = (detail: string): string =>
  piecesOf(detail)
    .map((piece) => {
      if (typeof piece === "string") return piece;
      return "command" in piece ? `\`${piece.command}\`` : `[${piece.label}](${piece.href})`;
    })
    .join("");

const MAIL = "/subscriptions?name=subscriptions/mail";

test.each([
  ["To see all, run: weir subscriptions list", "To see all, open [the subscriptions](/subscriptions)."],
  [
    "Failing endpoints: 2. To see them, run: weir subscriptions list --tenant - --failing",
    "Failing endpoints: 2. To see them, open [their list](/subscriptions?tenant=-&show=failing).",
  ],
  [
    "Once the cause is fixed, `weir subscriptions retry-now mail` retries them. Once the endpoint works, run: weir subscriptions resume mail",
    `Once the cause is fixed, [Retry now](${MAIL}) retries them. Once the endpoint works, use [Resume](${MAIL}).`,
  ],
  [
    "Allow more time with `weir subscriptions update mail --late-after DURATION`. To see why, run: weir deliveries recoveries mail",
    `Allow more time with [“Late after”](${MAIL}&edit=1). To see why, open [its recoveries](${MAIL}&tab=recoveries).`,
  ],
  [
    "Allow more time with: weir subscriptions update mail --expect-every DURATION",
    `Allow more time with [“Expect an event every”](${MAIL}&edit=1).`,
  ],
  [
    "To skip that delivery, use `weir deliveries cancel`. To see its event, run: weir deliveries get subscriptions/mail/deliveries/7",
    `To skip that delivery, use Cancel delivery on its page. To see its event, open [the delivery](${MAIL}/deliveries/7).`,
  ],
  [
    "To dismiss one, use `weir deliveries cancel DELIVERY`. To list them, run: weir deliveries list mail --overdue",
    `To dismiss one, use Dismiss on its page. To list them, open [the subscription](${MAIL}).`,
  ],
  [
    "Otherwise run: weir deliveries recover mail --mode missing --since 2026-01-31T14:05:09Z",
    `Otherwise use [Recover for the missing deliveries since 2026-01-31T14:05:09Z](${MAIL}).`,
  ],
  [
    "See npm run weir -- dead-letters list and replay or resolve them.",
    "See [the dead letters](/dead-letters) and replay or resolve them.",
  ],
  [
    "Create it with `weir migrate`, then run: npm run weir -- consumers restart weir.persist.v1 --to earliest",
    "Create it with `weir migrate`, then use [Reset offsets with “The start of the log”](/consumers?name=consumers/weir.persist.v1).",
  ],
  [
    "Give its users a new key, then run: weir keys delete ci",
    "Give its users a new key, then delete [the key ci](/keys).",
  ],
])("links to what the console can do: %s", (detail, expected) => {
  expect(toMarkdown(detail)).toBe(expected);
});

test.each([
  [
    "Have their producers send them again, then run: weir audit --acknowledge-loss",
    "Have their producers send them again, then run: `weir audit --acknowledge-loss`",
  ],
  [
    "First run `delete from weir.published` in the copy. To send them again, run: npm run weir -- outbox resend shop --since 2026-01-31T14:05:09Z",
    "First run `delete from weir.published` in the copy. To send them again, run: `npm run weir -- outbox resend shop --since 2026-01-31T14:05:09Z`",
  ],
  ["Run: weir migrate", "Run: `weir migrate`"],
  ["To see more, run: weir consumers show a&name=b", "To see more, run: `weir consumers show a&name=b`"],
  ["weir lost up to 3 records. Backlog: 1.", "weir lost up to 3 records. Backlog: 1."],
])("keeps every other command and word: %s", (detail, expected) => {
  expect(toMarkdown(detail)).toBe(expected);
});
