import { type Example, notRun, runBy } from "./example.ts";

/** The examples for pull subscriptions, by page. */
export const PULL_EXAMPLES: Readonly<Record<string, readonly Example[]>> = {
  "docs/guides/pulling.md": [
    { has: "create parcels", prints: /subscriptions\/parcels/ },
    { has: "weir.consume", isEndless: true, prints: /^Packed parcel-7$/m },
  ],
  "docs/guides/running-a-consumer.md": [
    ...runBy("test/docs/running-a-consumer.release.test.ts", "// subscriptions.ts", "// handlers.ts"),
    ...notRun("It needs Sentry, which the tests do not install.", "withIsolationScope"),
  ],
  "docs/guides/nestjs.md": [{ runBy: "test/docs/running-a-consumer.release.test.ts" }],
  "docs/reference/delivery-topics.md": [{ runBy: "test/docs/running-a-consumer.release.test.ts" }],
  "docs/guides/fairness.md": [
    { has: "create mails", after: "weir subscriptions delete mails --yes", prints: /"tenant":"small"/ },
    {
      has: "--max-in-flight-per-group",
      before: "weir subscriptions create mails --pull --fair-by ext.tenant",
      after: "weir subscriptions delete mails --yes",
      prints: /^Limits +5 in flight per group$/m,
    },
    {
      has: "--max-per-second 100",
      before: "weir subscriptions create mails --pull",
      after: "weir subscriptions delete mails --yes",
      prints: /^Limits +100 per second, 20 in flight$/m,
    },
    {
      has: "urgent-mails",
      after: "weir subscriptions delete urgent-mails --yes; weir subscriptions delete bulk-mails --yes",
      prints: /^Limits +80 per second$/m,
    },
  ],
  "docs/guides/delivering-later.md": [
    { has: "--delay", after: "weir subscriptions delete reminders --yes", prints: /^Delay +1d$/m },
    ...notRun("It needs the reader's orders, and a day.", "findOrder"),
    ...runBy(
      "test/docs/consumers.slow.test.ts",
      "create monthly-billing",
      "MONTH=",
      "meteredUntil",
      "create reindex",
      "quietAt",
    ),
  ],
};
