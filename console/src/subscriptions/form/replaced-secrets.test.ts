import { create } from "@bufbuild/protobuf";
import { expect, test } from "vitest";

import { Provider } from "#gen/weir/v1/signature_pb.ts";
import { SubscriptionSchema } from "#gen/weir/v1/subscription_pb.ts";
import type { Draft } from "../destinations/draft.ts";
import { replacedSecrets } from "./replaced-secrets.ts";

const WEBHOOK = create(SubscriptionSchema, {
  destination: {
    case: "webhook",
    value: {
      url: "https://example.com",
      secretUrl: true,
      headers: { "X-Key": "" },
      oauth: { clientId: "shop" },
      tls: { clientCertificate: "certificate" },
      extraSignature: { hasSecret: true },
    },
  },
});

/** The fields that matter here, as the form opens. */
const UNTOUCHED = {
  url: "https://example.com",
  headers: [{ name: "X-Key", value: "" }],
  hasOAuth: true,
  oauth: { clientSecret: "" },
  hasTls: true,
  tls: { clientCertificate: "certificate", clientKey: "" },
  extraScheme: { provider: Provider.GITHUB },
  extraSecret: "",
  secretAccessKey: "",
};

test.each([
  [{}, []],
  [{ headers: [...UNTOUCHED.headers, { name: "X-New", value: "new" }] }, []],
  [{ url: "https://example.com/new" }, ["url"]],
  [{ headers: [{ name: "x-key ", value: "new" }] }, ["headers[x-key]"]],
  [{ headers: [] }, ["headers[X-Key]"]],
  [{ oauth: { clientSecret: "new" } }, ["oauth.clientSecret"]],
  [{ hasOAuth: false }, ["oauth.clientSecret"]],
  [{ tls: { clientCertificate: "certificate", clientKey: "new" } }, ["tls.clientKey"]],
  [{ tls: { clientCertificate: "", clientKey: "" } }, ["tls.clientKey"]],
  [{ hasTls: false }, ["tls.clientKey"]],
  [{ extraSecret: "new" }, ["extraSecret"]],
  [{ extraScheme: { provider: Provider.UNSPECIFIED } }, ["extraSecret"]],
])("the edit %j of a webhook replaces the secrets %j", (edit, paths) => {
  expect(replacedSecrets({ ...UNTOUCHED, ...edit } as unknown as Draft, WEBHOOK)).toEqual(paths);
});

test("a queue's secret is replaced only if one is entered", () => {
  const queue = create(SubscriptionSchema, { destination: { case: "sqs", value: {} } });
  const replacedBy = (secretAccessKey: string) => replacedSecrets({ secretAccessKey } as Draft, queue);
  expect([replacedBy(""), replacedBy("new")]).toEqual([[], ["secretAccessKey"]]);
});
