import { type Example, notRun, runBy } from "./example.ts";

/** The examples for the SDKs and other clients, by page. They need a project of their own, so guides.suite.ts runs none. */
export const CLIENT_EXAMPLES: Readonly<Record<string, readonly Example[]>> = {
  "docs/guides/changing-events.md": [{ runBy: "test/schemas/changing-events.slow.test.ts" }],
  "docs/guides/testing.md": runBy(
    "test/sdk/package.slow.test.ts",
    "weir start",
    "sendInvoice",
    "runHandler",
    "signWebhook",
    "AbortSignal.any",
  ),
  "docs/guides/rebuilding.md": [{ runBy: "test/docs/consumers.slow.test.ts" }],
  "sdk/README.md": [
    ...notRun("It needs a second project. test/support/sdk/installed.ts does the same in one.", "npm pack"),
    ...runBy(
      "test/sdk/package.slow.test.ts",
      "// schemas.ts",
      "// weir.ts",
      "idempotencyKey",
      "createOutbox",
      "weir.consume",
      "weir.list",
      "searchEvents",
      "verifyWebhook",
      "createTestClient",
    ),
  ],
  "docs/reference/sdk.md": runBy(
    "test/sdk/package.slow.test.ts",
    "cacheToken(",
    "createSubscription(",
    "publisher(",
    "streamEvents(",
  ),
  "docs/getting-started/clients.md": [
    ...notRun(
      "test/interop/generated-clients.release.test.ts generates both clients, and runs a program with each.",
      "client -- python",
      "client -- go",
    ),
    ...notRun(
      "test/interop/generated-clients.release.test.ts runs it, and a program with the client.",
      "buf generate",
    ),
    ...notRun(
      "test/server/openapi/generators.release.test.ts runs it, and a program with the client.",
      "oazapfts",
      "openapi-python-client",
      "openapi-generator-cli",
    ),
  ],
  "sdk/python/README.md": [
    ...runBy(
      "test/sdk/python.release.test.ts",
      "# publish_async",
      "# test_shop",
      "# outbox_batch",
      "# outbox_psycopg",
    ),
    { runBy: "test/sdk/python.slow.test.ts" },
  ],
  "docs/guides/django.md": [{ runBy: "test/sdk/python-guides.release.test.ts" }],
  "docs/guides/sqlalchemy.md": [{ runBy: "test/sdk/python-guides.release.test.ts" }],
  "examples/shop/README.md": notRun(
    "test/examples/shop.release.test.ts runs the same script and request on other ports.",
    "npm run shop",
    "8090/orders",
  ),
};
