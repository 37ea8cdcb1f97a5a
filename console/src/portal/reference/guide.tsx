import { use } from "react";

import { formatOf } from "#core/signatures/scheme.ts";
import { WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";
import { Details } from "../../ui/details.tsx";
import { Panel } from "../../ui/panel.tsx";
import { AccountContext } from "../account.tsx";
import { sampledSchemeOf, VerifyCode } from "../verify.tsx";

type Field = readonly [name: string, meaning: string];

const ATTRIBUTES: readonly Field[] = [
  ["id", "Identifies the event, together with source."],
  ["type", "What happened. It decides the fields of data."],
  ["subject", "What it happened to, if the event says."],
  ["time", "When it happened. Events can arrive out of order."],
];
const DATA: Field = [
  "data",
  "The details. If they cannot be embedded as JSON, they are in data_base64 instead.",
];

/** What a developer must know to write a receiver. */
export function Guide() {
  const { defaults } = use(AccountContext);
  const extra = sampledSchemeOf(defaults);
  const { body, fields } = describeFormat(defaults.format);
  const headers = Object.entries(defaults.eventHeaders).map(
    ([name, value]) =>
      [
        name,
        <>
          A header with <code>{value}</code>
        </>,
      ] as const,
  );
  return (
    <>
      <Panel title="The request">
        <p>
          We send each event to a new endpoint as a <code>POST</code> request {body}.
        </p>
        <Details items={[...fields, ...headers]} />
      </Panel>
      <Panel title="Verify the signature">
        <p>
          {extra && (
            <>
              The header <code>{formatOf(extra).header}</code> has the signature that the code below
              verifies.{" "}
            </>
          )}
          Requests are {extra && "also "}signed as the{" "}
          <a href="https://www.standardwebhooks.com" target="_blank" rel="noreferrer">
            Standard Webhooks
          </a>{" "}
          specification describes, so its libraries can verify them. You get the secret when you add an
          endpoint or rotate its key. An endpoint's own page has the code for its settings.
        </p>
        <VerifyCode />
      </Panel>
      <Panel title="Respond, and expect retries">
        <Details
          items={[
            ["2xx", "The event is delivered. Respond within 15 seconds, and do slow work afterwards."],
            ["410", "We stop sending to the endpoint until you resume it."],
            [
              "Anything else",
              "We retry for about five days, at growing intervals. Redirects are not followed.",
            ],
          ]}
        />
        <p>
          An event can arrive more than once. Its <code>webhook-id</code> header is the same each time, so
          skip any event that you have already processed.
        </p>
      </Panel>
    </>
  );
}

function describeFormat(format: WebhookFormat): { body: string; fields: readonly Field[] } {
  if (format === WebhookFormat.TEMPLATE)
    return { body: "with a JSON body, which each type's example shows", fields: [] };
  if (format === WebhookFormat.BINARY) {
    const fields = ATTRIBUTES.map(([name, meaning]): Field => [`ce-${name}`, meaning]);
    return { body: "whose body is the event's data. Headers carry the event's attributes", fields };
  }
  const body = "with a JSON body, in the CloudEvents format";
  return format === WebhookFormat.THIN
    ? { body: `${body}, but without the event's data`, fields: ATTRIBUTES }
    : { body, fields: [...ATTRIBUTES, DATA] };
}
