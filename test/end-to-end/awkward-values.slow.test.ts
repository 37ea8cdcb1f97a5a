/** @module-tag both-logs */
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { decodeHttp } from "#core/cloudevents/http.ts";
import { decimalOf } from "#core/filter/decimal.ts";
import { type CloudEvent as Message } from "#gen/io/cloudevents/v1/cloudevents_pb.ts";
import { WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";

import { dataOf } from "../../sdk/index.ts";
import { type AwkwardEvent, awkwardEvents, NUMBERS } from "../support/awkward-values.ts";
import {
  type DeliveryFixture,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { type Received, type Receiver, startReceiver } from "../support/deliveries/receiver.ts";
import { type Application, createApplication } from "../support/outbox/application.ts";
import { createRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";
import { sketch, toMessage } from "../support/server/events.ts";

const SENT = awkwardEvents(createRandom(SEED));

/** What must survive of an event. The payload is in Base64, which is quick to compare. */
interface Content {
  readonly attributes: Readonly<Record<string, string | undefined>>;
  readonly data: string | undefined;
}

const base64Of = (bytes: Uint8Array | undefined) => bytes && Buffer.from(bytes).toString("base64");

function contentOf({ id, source, type, subject, datacontenttype, extensions, data }: AwkwardEvent): Content {
  const attributes = { id, source, type, subject, datacontenttype, ...Object.fromEntries(extensions) };
  return { attributes, data: base64Of(data) };
}

function contentOfMessage(message: Message | undefined): Content {
  const { id, source, type, attributes } = message!;
  const others = Object.entries(attributes)
    .filter(([name]) => name !== "time")
    .map(([name, { attr }]) => [name, attr.value]);
  return { attributes: { id, source, type, ...Object.fromEntries(others) }, data: base64Of(dataOf(message)) };
}

/** The event of a webhook's request, as another Weir would read it. */
function contentOfRequest({ headers, body }: Received): Content {
  const decoded = decodeHttp(Object.entries(headers as Record<string, string>), body, { maxEvents: 1 });
  if (!decoded.ok || !("event" in decoded.value) || !decoded.value.event.ok)
    throw new Error(`A webhook is no valid event: ${JSON.stringify(decoded)}`);
  const event = decoded.value.event.value;
  return contentOf({ ...event, data: event.data && Buffer.from(event.data.bytes) } as AwkwardEvent);
}

const byId = (contents: readonly Content[]) =>
  Object.fromEntries(contents.map((each) => [each.attributes["id"], each]));

const stack = new AsyncDisposableStack();
let shop: Application;
let fixture: DeliveryFixture;
beforeAll(async () => {
  shop = stack.use(await createApplication());
  const env = { WEIR_OUTBOXES: `shop=${shop.relayUrl}`, WEIR_OUTBOX_POLL: "20ms" };
  fixture = stack.use(await startDeliveryFixture({ env }));
});
afterAll(() => stack.disposeAsync());

async function publish(event: AwkwardEvent, time: string): Promise<void> {
  const { attributes } = contentOf(event);
  const message = toMessage(sketch({ ...attributes, time }));
  if (event.data !== undefined) message.data = { case: "binaryData", value: event.data };
  await fixture.clients.ingest.createEvent({ event: message });
}

async function record(event: AwkwardEvent, time: string): Promise<void> {
  const { type, source, data, datacontenttype, subject, id } = event;
  const extensions = JSON.stringify(Object.fromEntries(event.extensions));
  const values = [type, source, data, datacontenttype, subject, id, extensions, time];
  await shop.app.query("select weir.record_event_bytes($1, $2, $3, $4, $5, $6, $7, $8)", values);
}

// The two ways send the same events, so their times tell them apart.
describe.each([
  ["ingest", publish, new Date(Date.now() - 60_000).toISOString()],
  ["an outbox", record, new Date(Date.now() - 120_000).toISOString()],
])("every awkward event that comes through %s", (_, send, time) => {
  const filter = `time = "${time}"`;
  const expected = byId(SENT.map(contentOf));
  let queue: TestSubscription;
  let structured: Receiver;
  let binary: Receiver;
  let template: Receiver;

  async function receive(webhook: { format: WebhookFormat; template?: string }): Promise<Receiver> {
    // The default reads an id from each body, and these bodies need not be JSON.
    const receiver = stack.use(
      await startReceiver(undefined, {
        eventIdOf: () => "",
        answer: (_request, response) => void response.end(),
      }),
    );
    await fixture.webhook({ url: receiver.url, ...webhook }, { filter });
    return receiver;
  }

  async function requestsOf({ requests }: Receiver): Promise<readonly Received[]> {
    await expect.poll(() => requests.length).toBe(SENT.length);
    return requests;
  }

  beforeAll(async () => {
    queue = await fixture.pull({}, { filter });
    structured = await receive({ format: WebhookFormat.STRUCTURED });
    binary = await receive({ format: WebhookFormat.BINARY });
    template = await receive({ format: WebhookFormat.TEMPLATE, template: '{"id":"${id}","v":"${data.v}"}' });
    for (const event of SENT) await send(event, time);
  });

  test("is pulled unchanged", async () => {
    const pulled: Content[] = [];
    while (pulled.length < SENT.length) {
      const request = { subscription: queue.name, maxCount: 100, wait: { seconds: 5n } };
      const { deliveries } = await fixture.clients.deliveries.pullDeliveries(request);
      pulled.push(...deliveries.map(({ event }) => contentOfMessage(event!.cloudEvent)));
    }
    expect(byId(pulled)).toEqual(expected);
  });

  test("is exported unchanged", async () => {
    const batches = await Array.fromAsync(fixture.clients.search.exportEvents({ filter }));
    const exported = batches.flatMap(({ events }) =>
      events.map(({ cloudEvent }) => contentOfMessage(cloudEvent)),
    );
    expect(byId(exported)).toEqual(expected);
  });

  test("reaches a webhook unchanged, in the structured format", async () => {
    expect(byId((await requestsOf(structured)).map(contentOfRequest))).toEqual(expected);
  });

  test("reaches a webhook unchanged, in the binary format", async () => {
    // HTTP cannot tell an empty payload from none.
    const withoutEmpty = SENT.map(contentOf).map((each) => ({ ...each, data: each.data || undefined }));
    expect(byId((await requestsOf(binary)).map(contentOfRequest))).toEqual(byId(withoutEmpty));
  });

  test("fills a template with valid JSON, and with a number's exact value", async () => {
    const bodies = (await requestsOf(template)).map(({ body }) => String(body));
    const bodyById = new Map(bodies.map((body) => [JSON.parse(body).id, body]));
    for (const { id, value } of SENT.filter((each) => NUMBERS.includes(each.value ?? ""))) {
      const filledIn = /"v":(.*)\}$/.exec(bodyById.get(id)!)![1]!;
      expect(decimalOf(filledIn)).toEqual(decimalOf(value!));
    }
  });
});
