import { useQuery } from "@connectrpc/connect-query";
import { keepPreviousData } from "@tanstack/react-query";

import { SubscriptionService, type Webhook, type WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";
import { type EventType } from "#sdk/event-types.ts";
import { indentJson } from "../lib/json.ts";
import { CodeBlock } from "../ui/details.tsx";
import { Loaded } from "../ui/panel.tsx";

interface RequestProps {
  /** Unspecified for the default format of new endpoints. */
  readonly format: WebhookFormat;
  readonly template?: string;
  /** Shows the request line and the headers too, of an endpoint that exists. */
  readonly head?: {
    readonly url: string;
    readonly webhook: Webhook;
    readonly id: string;
  };
  /** A stored event's name, or a type that has an example. */
  readonly sample: { readonly event: string } | { readonly eventType: string };
}

/** The request that an endpoint gets for an event, with its body indented. */
export function RequestView({ format, template = "", head, sample }: RequestProps) {
  const query = useQuery(
    SubscriptionService.method.previewWebhook,
    { webhook: head?.webhook ?? { format, template }, skipDefaults: head !== undefined, ...sample },
    { placeholderData: keepPreviousData },
  );
  return (
    <Loaded query={query}>
      {({ headers, body }) => (
        <>
          {head && <CodeBlock label="Request headers" text={formatHead(head, headers)} />}
          <CodeBlock highlight label="Request body" text={indentJson(body)} />
        </>
      )}
    </Loaded>
  );
}

/** The types that can be previewed and sent as a test. */
export function withExamples(types: readonly EventType[]): EventType[] {
  return types.filter(({ example }) => example !== "");
}

function formatHead({ url, id }: NonNullable<RequestProps["head"]>, headers: Record<string, string>): string {
  const lines = Object.entries({ ...headers, "webhook-id": id }).map(
    ([name, value]) => `${name}: ${value || "…"}`,
  );
  return [`POST ${url}`, ...lines.sort()].join("\n");
}
