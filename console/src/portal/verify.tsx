import { use, useState } from "react";

import { goSample } from "#core/signatures/samples/go.ts";
import { nodeSample } from "#core/signatures/samples/node.ts";
import { hasSample, type Received } from "#core/signatures/samples/plan.ts";
import { pythonSample } from "#core/signatures/samples/python.ts";
import { formatOf, type Scheme } from "#core/signatures/scheme.ts";
import { Signature, type Webhook, WebhookFormatSchema } from "#gen/weir/v1/subscription_pb.ts";
import { extraSchemeOf } from "../subscriptions/destinations/webhook-sender.tsx";
import { CodeBlock } from "../ui/details.tsx";
import { Segmented } from "../ui/forms/fields.tsx";
import { AccountContext } from "./account.tsx";

const SAMPLES = { "Node.js": nodeSample, Python: pythonSample, Go: goSample } as const;

type Language = keyof typeof SAMPLES;

const LANGUAGES = (Object.keys(SAMPLES) as Language[]).map((value) => ({ value, label: value }));

/** A receiver for a webhook's requests, or by default a new endpoint's, in a language of the reader's choice. */
export function VerifyCode({ webhook }: { readonly webhook?: Webhook }) {
  const { defaults } = use(AccountContext);
  const [language, setLanguage] = useState<Language>("Node.js");
  const received = receivedBy(webhook ?? defaults);
  const secret =
    webhook?.extraSignature?.hasSecret && sampledSchemeOf(webhook)
      ? `the secret of ${received.signature.header}`
      : "the secret";
  return (
    <>
      <div className="row spread wrap">
        <p>
          Set <code>{received.isEd25519 ? "WEBHOOK_PUBLIC_KEY" : "WEBHOOK_SECRET"}</code> to{" "}
          {received.isEd25519 ? "the public key" : secret}, and verify the raw body of each request.
        </p>
        <Segmented label="Language" options={LANGUAGES} value={language} onChange={setLanguage} />
      </div>
      <CodeBlock highlight label="Code that verifies a request" text={SAMPLES[language](received)} />
    </>
  );
}

/** The scheme of a webhook's extra signature, if the sample code can verify that. Otherwise it verifies the standard one. */
export function sampledSchemeOf(webhook: Webhook): Scheme | undefined {
  const extra = extraSchemeOf(webhook);
  return extra && hasSample(formatOf(extra)) ? extra : undefined;
}

/** Of two signatures, the extra one is the one that the operator chose for its customers. */
function receivedBy(webhook: Webhook): Received {
  const extra = sampledSchemeOf(webhook);
  return {
    signature: formatOf(extra ?? { provider: "standard" }),
    isEd25519: extra === undefined && webhook.signature === Signature.ED25519,
    format: WebhookFormatSchema.value[webhook.format]!.localName.toLowerCase() as Received["format"],
  };
}
