import { type InboundFormat, type SignatureFormat } from "./formats.ts";
import { META_HANDSHAKES, SLACK_HANDSHAKES, ZOOM_HANDSHAKES } from "./handshakes.ts";

/** The values of Provider in proto/weir/v1/signature.proto, in its order from 1. */
export const PROVIDER_NAMES = [
  "standard",
  "svix",
  "stripe",
  "github",
  "shopify",
  "slack",
  "paddle",
  "custom",
  "token",
  "twilio",
  "sendgrid",
  "hubspot",
  "linear",
  "workos",
  "square",
  "gitlab",
  "meta",
  "zoom",
] as const;

export type ProviderName = (typeof PROVIDER_NAMES)[number];

/** A provider's row in {@link PROVIDERS}. */
export interface ProviderRow {
  /** The name in messages and forms. */
  readonly label: string;
  /** For "custom" and "token", the defaults of what a user chooses. */
  readonly format: SignatureFormat;
  /** For "custom" and "token", `inboundOf` adds the locations that a user chose. */
  readonly inbound: InboundFormat;
}

const PLAIN_HMAC = {
  value: "${signature}",
  signedText: "${body}",
  hash: "sha256",
  encoding: "hex",
  secret: "text",
} as const;

const HUB_SIGNATURE: SignatureFormat = {
  ...PLAIN_HMAC,
  header: "X-Hub-Signature-256",
  value: "sha256=${signature}",
  second: { header: "X-Hub-Signature", value: "sha1=${signature}", hash: "sha1" },
};

const CHOSEN_BY_USER: InboundFormat = { id: [], type: [], subject: [], headers: {}, waitSeconds: 10 };

/** No element speaks for the others, so the array has a fixed type, and its id is the hash of the body. */
const ARRAY_OF_EVENTS = { id: [], type: [], defaultType: "events", subject: [], headers: {} } as const;

const NEWER_SHOPIFY_HEADERS =
  "Topic Shop-Domain API-Version Webhook-Id Event-Id Triggered-At Handle Action Resource-Id"
    .split(" ")
    .map((name) => `Shopify-${name}`);

function standardWebhooks(label: string, prefix: string): ProviderRow {
  return {
    label,
    format: {
      header: `${prefix}-signature`,
      value: "v1,${signature}",
      separator: " ",
      signedText: "${id}.${timestamp}.${body}",
      hash: "sha256",
      encoding: "base64",
      secret: "base64",
      timestampHeader: `${prefix}-timestamp`,
      idHeader: `${prefix}-id`,
    },
    inbound: {
      id: [`header:${prefix}-id`],
      type: ["body:type"],
      subject: ["body:data.id"],
      headers: {},
      waitSeconds: 15,
    },
  };
}

const STANDARD = standardWebhooks("Standard Webhooks", "webhook");

export const PROVIDERS: Readonly<Record<ProviderName, ProviderRow>> = {
  standard: STANDARD,
  svix: standardWebhooks("Svix", "svix"),
  stripe: {
    label: "Stripe",
    format: {
      ...PLAIN_HMAC,
      header: "Stripe-Signature",
      value: "t=${timestamp},v1=${signature}",
      separator: ",",
      signedText: "${timestamp}.${body}",
    },
    inbound: {
      id: ["body:id"],
      type: ["body:type"],
      subject: ["body:data.object.id", "body:related_object.id"],
      typePrefix: "stripe",
      // `pending_webhooks` counts down.
      bodyVaries: true,
      headers: {},
      waitSeconds: 10,
    },
  },
  github: {
    label: "GitHub",
    format: HUB_SIGNATURE,
    inbound: {
      id: ["header:X-GitHub-Delivery"],
      type: ["header:X-GitHub-Event"],
      action: "body:action",
      subject: ["body:repository.full_name"],
      typePrefix: "github",
      headers: {
        "X-GitHub-Delivery": "githubdelivery",
        "X-GitHub-Event": "githubevent",
        "X-GitHub-Hook-ID": "githubhookid",
        "X-GitHub-Hook-Installation-Target-Type": "githubtargettype",
        "X-GitHub-Hook-Installation-Target-ID": "githubtargetid",
      },
      extraHeaders: ["X-GitHub-Enterprise-Host", "X-GitHub-Enterprise-Version"],
      userAgent: "GitHub-Hookshot/weir",
      waitSeconds: 10,
    },
  },
  shopify: {
    label: "Shopify",
    format: {
      ...PLAIN_HMAC,
      header: "X-Shopify-Hmac-Sha256",
      encoding: "base64",
      // Its library requires all the newer names once it sees this one.
      second: { header: "Shopify-Hmac-Sha256", onlyWith: "Shopify-Topic" },
    },
    inbound: {
      id: ["header:X-Shopify-Webhook-Id"],
      type: ["header:X-Shopify-Topic"],
      subject: ["body:admin_graphql_api_id", "body:id"],
      typePrefix: "shopify",
      typeSeparator: "/",
      headers: {
        "X-Shopify-Webhook-Id": "shopifywebhookid",
        "X-Shopify-Topic": "shopifytopic",
        "X-Shopify-Shop-Domain": "shopifyshopdomain",
        "X-Shopify-API-Version": "shopifyapiversion",
        "X-Shopify-Event-Id": "shopifyeventid",
        "X-Shopify-Triggered-At": "shopifytriggeredat",
      },
      headerAlias: ["x-shopify-", "shopify-"],
      keptHeaders: ["X-Shopify-Name", "X-Shopify-Sub-Topic", ...NEWER_SHOPIFY_HEADERS],
      extraHeaders: ["X-Shopify-Test", "X-Shopify-Order-Id", "X-Shopify-Product-Id"],
      waitSeconds: 5,
    },
  },
  slack: {
    label: "Slack",
    format: {
      ...PLAIN_HMAC,
      header: "X-Slack-Signature",
      value: "v0=${signature}",
      signedText: "v0:${timestamp}:${body}",
      timestampHeader: "X-Slack-Request-Timestamp",
    },
    inbound: {
      id: ["body:event_id"],
      type: ["body:event.type", "body:type"],
      subject: ["body:event.channel"],
      typePrefix: "slack",
      headers: {},
      waitSeconds: 3,
      keptHeaders: ["X-Slack-Retry-Num", "X-Slack-Retry-Reason"],
      handshakes: SLACK_HANDSHAKES,
    },
  },
  paddle: {
    label: "Paddle",
    format: {
      ...PLAIN_HMAC,
      header: "Paddle-Signature",
      value: "ts=${timestamp};h1=${signature}",
      separator: ";",
      signedText: "${timestamp}:${body}",
    },
    inbound: {
      id: ["body:event_id"],
      type: ["body:event_type"],
      subject: ["body:data.id"],
      typePrefix: "paddle",
      // A replay has its own `notification_id`.
      bodyVaries: true,
      headers: {},
      waitSeconds: 5,
    },
  },
  twilio: {
    label: "Twilio",
    format: {
      ...PLAIN_HMAC,
      header: "X-Twilio-Signature",
      signedText: "${url}${body}",
      body: "twilio",
      urlMayDiffer: "in its port and query",
      hash: "sha1",
      encoding: "base64",
    },
    inbound: {
      // All statuses of a message have the same MessageSid.
      id: ["header:I-Twilio-Idempotency-Token"],
      type: [
        "body:EventType",
        "body:MessageStatus",
        "body:SmsStatus",
        "body:CallStatus",
        "body:StatusCallbackEvent",
      ],
      // A call can be "completed" too.
      otherType: { at: "body:RecordingStatus", prefix: "recording." },
      subject: ["body:MessageSid", "body:CallSid", "body:ConferenceSid"],
      typePrefix: "twilio",
      // A caller who presses the same key twice causes the same form.
      bodiesRepeat: true,
      headers: {
        "I-Twilio-Idempotency-Token": "twiliorequestid",
        "X-Twilio-Webhooks-Signature-Settings": "twiliosettings",
      },
      acknowledgement: { contentType: "text/xml", body: '<?xml version="1.0" encoding="UTF-8"?><Response/>' },
      waitSeconds: 15,
    },
  },
  sendgrid: {
    label: "SendGrid",
    format: {
      ...PLAIN_HMAC,
      header: "X-Twilio-Email-Event-Webhook-Signature",
      signedText: "${timestamp}${body}",
      encoding: "base64",
      secret: "ecdsa",
      timestampHeader: "X-Twilio-Email-Event-Webhook-Timestamp",
      // Its library does not check the time, so nothing says that a retry has a new one.
      anyAge: true,
    },
    inbound: { ...ARRAY_OF_EVENTS, typePrefix: "sendgrid", waitSeconds: 10 },
  },
  hubspot: {
    label: "HubSpot",
    format: {
      ...PLAIN_HMAC,
      header: "X-HubSpot-Signature-v3",
      signedText: "${method}${url}${body}${timestamp_ms}",
      urlMayDiffer: "in escapes",
      encoding: "base64",
      timestampHeader: "X-HubSpot-Request-Timestamp",
    },
    inbound: { ...ARRAY_OF_EVENTS, typePrefix: "hubspot", attemptCounter: "attemptNumber", waitSeconds: 5 },
  },
  linear: {
    label: "Linear",
    format: { ...PLAIN_HMAC, header: "Linear-Signature" },
    inbound: {
      // `webhookId` names the webhook, not the event.
      id: ["header:Linear-Delivery"],
      type: ["body:type"],
      action: "body:action",
      subject: ["body:data.id"],
      typePrefix: "linear",
      // `webhookTimestamp` is the time of sending.
      bodyVaries: true,
      headers: { "Linear-Delivery": "lineardelivery", "Linear-Event": "linearevent" },
      waitSeconds: 5,
    },
  },
  workos: {
    label: "WorkOS",
    format: {
      ...PLAIN_HMAC,
      header: "WorkOS-Signature",
      // Its libraries read one signature, and the one for Go needs the space.
      value: "t=${timestamp_ms}, v1=${signature}",
      signedText: "${timestamp_ms}.${body}",
    },
    inbound: {
      id: ["body:id"],
      type: ["body:event"],
      subject: ["body:data.id"],
      typePrefix: "workos",
      headers: {},
      waitSeconds: 10,
    },
  },
  square: {
    label: "Square",
    format: {
      ...PLAIN_HMAC,
      header: "X-Square-HmacSha256-Signature",
      signedText: "${url}${body}",
      encoding: "base64",
    },
    inbound: {
      id: ["body:event_id"],
      type: ["body:type"],
      subject: ["body:data.id"],
      typePrefix: "square",
      headers: { "Square-Environment": "squareenvironment" },
      extraHeaders: ["Subscription-Id", "Initial-Delivery-Timestamp", "Retry-Number", "Retry-Reason"].map(
        (name) => `Square-${name}`,
      ),
      waitSeconds: 10,
    },
  },
  gitlab: {
    label: "GitLab",
    format: { ...PLAIN_HMAC, header: "X-Gitlab-Token", secret: "token", alternative: STANDARD.format },
    inbound: {
      // These two are equal, but only the first is signed. Webhooks that trigger each other share their X-Gitlab-Event-UUID.
      id: ["header:webhook-id", "header:Idempotency-Key"],
      type: ["body:object_kind", "body:event_name"],
      action: "body:object_attributes.action",
      subject: ["body:project.path_with_namespace"],
      typePrefix: "gitlab",
      bodiesRepeat: true,
      headers: {
        "Idempotency-Key": "gitlabidempotencykey",
        "X-Gitlab-Event": "gitlabevent",
        "X-Gitlab-Event-UUID": "gitlabeventuuid",
        "X-Gitlab-Webhook-UUID": "gitlabwebhookuuid",
        "X-Gitlab-Instance": "gitlabinstance",
      },
      waitSeconds: 10,
    },
  },
  meta: {
    label: "Meta",
    format: HUB_SIGNATURE,
    inbound: {
      id: [], // A body is a batch of changes with their times. An entry's `id` names the account.
      type: ["body:object"],
      subject: [],
      typePrefix: "meta",
      headers: {},
      waitSeconds: 20,
      handshakes: META_HANDSHAKES,
    },
  },
  zoom: {
    label: "Zoom",
    format: {
      ...PLAIN_HMAC,
      header: "X-Zm-Signature",
      value: "v0=${signature}",
      signedText: "v0:${timestamp}:${body}",
      timestampHeader: "X-Zm-Request-Timestamp",
    },
    inbound: {
      id: [], // Each body has `event_ts`, in milliseconds.
      type: ["body:event"],
      subject: ["body:payload.object.id"],
      typePrefix: "zoom",
      headers: {},
      keptHeaders: ["X-Zm-Request-Id"],
      waitSeconds: 3,
      handshakes: ZOOM_HANDSHAKES,
    },
  },
  custom: { label: "Custom HMAC", format: { ...PLAIN_HMAC, header: "" }, inbound: CHOSEN_BY_USER },
  token: {
    label: "Token in a header",
    format: { ...PLAIN_HMAC, header: "", secret: "token" },
    inbound: CHOSEN_BY_USER,
  },
};

/** The providers of an extra signature. */
export const EXTRA_PROVIDERS: readonly ProviderName[] = PROVIDER_NAMES.filter(
  (name) => name !== "standard" && PROVIDERS[name].format.secret !== "token",
);
