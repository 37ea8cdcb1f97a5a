import {
  type Content,
  type Operation,
  type Parameter,
  type Response,
  type Schema,
  type Tag,
} from "#core/openapi.ts";
import {
  BatchCreateEventsResponseSchema,
  CreateEventResponseSchema,
  ValidateEventResponseSchema,
} from "#gen/weir/v1/ingest_pb.ts";
import { jsonBody, NOW } from "../openapi/curl.ts";
import { errorResponse, errorSchema, RETRY_AFTER } from "../openapi/errors.ts";
import { anyBytes, type RouteDoc } from "../openapi/routes.ts";
import { type Schemas } from "../openapi/schemas.ts";

const tag: Tag = {
  name: "CloudEvents",
  description:
    "Accepts events in the CloudEvents HTTP binding, with the checks and responses of IngestService. A body may be compressed with gzip or br.",
};

const STRUCTURED = "application/cloudevents+json";
const BATCH = "application/cloudevents-batch+json";

const ATTRIBUTES = {
  specversion: { type: "string", const: "1.0", description: 'The version of CloudEvents: "1.0".' },
  id: { type: "string", minLength: 1, description: "Identifies the event within its source." },
  source: { type: "string", minLength: 1, description: "Where the event happened, as a URI reference." },
  type: { type: "string", minLength: 1, description: "What kind of thing happened." },
  time: {
    type: "string",
    format: "date-time",
    description: "When it happened. Required, unless the server has WEIR_TIME_REQUIRED=false.",
  },
  subject: { type: "string", description: "What the event is about, within its source." },
  dataschema: { type: "string", description: "The URI of the data's schema." },
} satisfies Record<string, Schema>;

const EVENT: Schema = {
  type: "object",
  description:
    "An event in the CloudEvents JSON format. Any other member is an extension, such as `partitionkey`, `tenant` or `weiridempotencykey`.",
  required: ["specversion", "id", "source", "type"],
  properties: {
    ...ATTRIBUTES,
    datacontenttype: { type: "string", description: "The media type of the data." },
    data: { description: "The payload: any JSON value, or a string if its media type is not JSON." },
    data_base64: {
      type: "string",
      contentEncoding: "base64",
      description: "A binary payload, instead of `data`.",
    },
  },
  additionalProperties: true,
};

const HEADERS: readonly Parameter[] = [
  ...Object.entries(ATTRIBUTES).map(([name, { description }]): Parameter => ({
    name: `ce-${name}`,
    in: "header",
    description: `In binary mode only. ${description}`,
    // Once it is percent-encoded, a value no longer has the format of its attribute.
    schema: { type: "string" },
  })),
  {
    name: "Idempotency-Key",
    in: "header",
    description:
      "Sets the extension `weiridempotencykey`, unless the event has it: 1 to 256 printable ASCII characters, bare or as a quoted string. Events with the same source, tenant and key are stored once, whatever their id and time. A batch with this header is rejected, unless each of its events has the extension.",
    schema: { type: "string", minLength: 1 },
  },
];

const MODES = `- Structured mode: the body is the event, as \`${STRUCTURED}\` or \`application/cloudevents+protobuf\`.
- Binary mode: the body is the data, with its own \`Content-Type\`. Each attribute and extension is a percent-encoded \`ce-\` header.`;

const BATCH_STATUS =
  "A batch is not atomic: `results[i]` is the receipt or the error of event `i`. It gets 200 if every event was accepted, 207 if some were, and an error with `results` if none was.";

const EXAMPLE = {
  specversion: "1.0",
  id: "order-1",
  source: "/shop",
  type: "com.acme.order.placed",
  time: NOW,
  data: { amount: 120 },
};
const { data, ...attributes } = EXAMPLE;
const SINGLE_CURL = {
  "curl, in structured mode": jsonBody(EXAMPLE, STRUCTURED),
  "curl, in binary mode": [
    ...Object.entries(attributes).map(([name, value]) => `-H "ce-${name}: ${value}"`),
    ...jsonBody(data),
  ],
};

function singleContent({ named }: Schemas): Content {
  return {
    [STRUCTURED]: { schema: named("CloudEvent", () => EVENT) },
    ...anyBytes("The data, in binary mode."),
  };
}

function batchContent({ named }: Schemas): Content {
  return { [BATCH]: { schema: { type: "array", minItems: 1, items: named("CloudEvent", () => EVENT) } } };
}

function json(description: string, schema: Schema): Response {
  return { description, content: { "application/json": { schema } } };
}

function batchFailures(schemas: Schemas): Operation["responses"] {
  const results = schemas.of(BatchCreateEventsResponseSchema);
  const failed = {
    ...errorResponse(schemas),
    ...json(
      "The request failed. If a batch's events were checked, the error also has their results.",
      schemas.named("BatchError", () => ({ allOf: [errorSchema(schemas), results] })),
    ),
  };
  return {
    207: { ...json("Some events of the batch were rejected.", results), headers: RETRY_AFTER },
    400: failed,
    default: failed,
  };
}

/** Describes POST /v1/events. */
export const publishDoc: RouteDoc = (schemas) => ({
  operationId: "PublishCloudEvent",
  tag,
  summary: "Publish an event or a batch",
  description: `Accepts an event and responds once it is durable in the event log. Retries are safe: events with the same source, id and time are stored once.

${MODES}
- Batch mode: as in \`/v1/events:batchCreate\`.

${BATCH_STATUS}`,
  parameters: HEADERS,
  // In binary mode, an event without data has no body. A list among several bodies would make every call of
  // openapi-python-client's function raise, so only the description has the batch.
  requestBody: { required: false, content: singleContent(schemas) },
  responses: {
    200: json(
      "The event was accepted and has a `receipt`, or every event of the batch was, and they have `results`.",
      // Neither has a required field, so a generated client could not tell them apart in an `anyOf`.
      schemas.named("PublishResponse", () => ({
        allOf: [schemas.of(CreateEventResponseSchema), schemas.of(BatchCreateEventsResponseSchema)],
      })),
    ),
    ...batchFailures(schemas),
  },
  curl: SINGLE_CURL,
});

/** Describes POST /v1/events:batchCreate. */
export const batchDoc: RouteDoc = (schemas) => ({
  operationId: "PublishCloudEventBatch",
  tag,
  summary: "Publish a batch",
  description: `Accepts a batch of events, by default up to 256 and 8 MiB, as \`${BATCH}\` or \`application/cloudevents-batch+protobuf\`.\n\n${BATCH_STATUS}`,
  requestBody: { required: true, content: batchContent(schemas) },
  responses: {
    200: json("Every event was accepted.", schemas.of(BatchCreateEventsResponseSchema)),
    ...batchFailures(schemas),
  },
  curl: { curl: jsonBody([EXAMPLE], BATCH) },
});

/** Describes POST /v1/events:validate. */
export const validateDoc: RouteDoc = (schemas) => ({
  operationId: "ValidateCloudEvent",
  tag,
  summary: "Check an event without publishing it",
  description: `Runs every check on one event and publishes nothing. An invalid event is not an error here: the response lists its violations.\n\n${MODES}`,
  parameters: HEADERS,
  requestBody: { required: false, content: singleContent(schemas) },
  responses: {
    200: json(
      "The result, which has `valid` even if that is false.",
      schemas.of(ValidateEventResponseSchema),
    ),
  },
  curl: SINGLE_CURL,
});

/** Describes OPTIONS /v1/events. */
export const handshakeDoc: RouteDoc = () => ({
  operationId: "RequestWebhookConsent",
  tag,
  summary: "Ask for consent to send webhooks",
  description:
    "Consents to deliveries from any origin, as in the CloudEvents webhook handshake. Each delivery still needs a token.",
  parameters: [
    {
      name: "WebHook-Request-Origin",
      in: "header",
      required: true,
      description: "The sender's DNS name.",
      schema: { type: "string" },
    },
  ],
  responses: {
    200: {
      description: "Weir consents.",
      headers: {
        "WebHook-Allowed-Origin": { description: "The origin of the request.", schema: { type: "string" } },
        "WebHook-Allowed-Rate": { description: "There is no limit.", schema: { type: "string", const: "*" } },
      },
    },
  },
  curl: { curl: ["--request OPTIONS --include", "-H 'WebHook-Request-Origin: sender.example.com'"] },
});
