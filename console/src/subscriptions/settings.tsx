import { Link } from "wouter";

import {
  type RetryPolicy,
  Signature,
  type Subscription,
  type Webhook,
  WebhookFormat,
} from "#gen/weir/v1/subscription_pb.ts";
import { labelOf } from "../admin/values.tsx";
import { formatCount } from "../lib/format.ts";
import { href } from "../lib/url-state.ts";
import { CopyButton } from "../ui/button.tsx";
import { CodeBlock, Details } from "../ui/details.tsx";
import { Panel } from "../ui/panel.tsx";
import { Time } from "../ui/time.tsx";
import { formatExact } from "./form/draft.ts";
import { ownEvents, tenantOf } from "./names.ts";

/** A subscription's settings, read-only. */
export function Settings({ subscription }: { readonly subscription: Subscription }) {
  const { description, filter, ordered, retry, destination, createTime, updateTime } = subscription;
  return (
    <div className="columns">
      <Panel
        title="Subscription"
        actions={
          <Link href={href("/events", { filter: ownEvents(filter, tenantOf(subscription.name)) })}>
            View matching events
          </Link>
        }
      >
        <Details
          items={[
            ["Description", description],
            ["Filter", filter === "" ? "Every event" : <code>{filter}</code>],
            ["Order", ordered ? "In order for each partition key" : "Any order"],
            ["Retry delays", retry && formatDelays(retry)],
            [
              "Also retries",
              retry?.retryAllStatuses ? "Every 4xx status but 410" : retry?.retryStatuses.join(", "),
            ],
            ["Created", <Time value={createTime} />],
            ["Updated", <Time value={updateTime} />],
          ]}
        />
      </Panel>
      {destination.case === "webhook" && (
        <WebhookSettings webhook={destination.value} worker={subscription.health?.worker} />
      )}
      {destination.case === "pull" && (
        <Panel title="Pull">
          <Details
            items={[
              ["Lease", formatExact(destination.value.lease)],
              [
                "Coalescing",
                destination.value.coalesce ? "Only the latest event of each source and subject" : "Off",
              ],
            ]}
          />
        </Panel>
      )}
    </div>
  );
}

function WebhookSettings({
  webhook,
  worker,
}: {
  readonly webhook: Webhook;
  readonly worker: string | undefined;
}) {
  const { url, format, signature, publicKey, headers, timeout, maxInFlight, maxPerSecond, handshake } =
    webhook;
  const { template, oauth, tls } = webhook;
  return (
    <Panel title="Webhook">
      <Details
        items={[
          [
            "Endpoint",
            <>
              <code>{url}</code> {webhook.secretUrl && <span className="muted">(the rest is secret)</span>}
            </>,
          ],
          ["Format", format === WebhookFormat.JSON ? "JSON" : labelOf(WebhookFormat, format)],
          ["Template", template && <CodeBlock label="Template" text={template} />],
          ["Signature", signature === Signature.ED25519 ? "Ed25519" : "HMAC-SHA256"],
          [
            "Public key",
            publicKey && (
              <>
                <code>{publicKey}</code> <CopyButton text={publicKey} />
              </>
            ),
          ],
          ["Headers", Object.keys(headers).join(", ")],
          ["OAuth client", oauth && <code>{oauth.clientId}</code>],
          ["Token URL", oauth && <code>{oauth.tokenUrl}</code>],
          ["OAuth scopes", oauth?.scope],
          [
            "Certificates",
            [tls?.ca && "Own authority", tls?.clientCertificate && "Client certificate"]
              .filter(Boolean)
              .join(", "),
          ],
          ["Timeout", formatExact(timeout)],
          [
            "Limits",
            `${formatCount(maxInFlight)} concurrent requests${maxPerSecond > 0 ? `, ${formatCount(maxPerSecond)} per second` : ""}`,
          ],
          ["Handshake", handshake ? "On" : "Off"],
          ["Worker", worker && <code>{worker}</code>],
        ]}
      />
    </Panel>
  );
}

/** Shortens runs of equal delays: "5s, 10h × 12". */
function formatDelays({ delays }: RetryPolicy): string {
  const texts = delays.map(formatExact);
  const starts = texts.flatMap((text, index) => (text === texts[index - 1] ? [] : [index]));
  return starts
    .map((start, index) => {
      const count = (starts[index + 1] ?? texts.length) - start;
      return count === 1 ? texts[start] : `${texts[start]} × ${count}`;
    })
    .join(", ");
}
