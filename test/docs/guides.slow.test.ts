import { describeGuides } from "./guides.suite.ts";

// The pages that most readers need. The release tier runs them all.
describeGuides([
  "README.md",
  "docs/getting-started/your-own-data.md",
  "docs/guides/ingest.md",
  "docs/guides/webhooks.md",
  "docs/guides/deliveries.md",
  "docs/guides/recovery.md",
  "docs/guides/tenants.md",
  "docs/operating/running.md",
  "docs/operating/authentication.md",
]);
