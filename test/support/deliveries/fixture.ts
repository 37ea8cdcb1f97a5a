import { randomBytes, randomUUID } from "node:crypto";
import { type MessageInitShape } from "@bufbuild/protobuf";
import { expect, vi } from "vitest";

import { type Delivery, DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";
import { type SubscriptionSchema } from "#gen/weir/v1/subscription_pb.ts";

import { type Clients, createClients } from "../server/clients.ts";
import { sketch, toMessage } from "../server/events.ts";
import { startWeir, type Weir, type WeirOptions } from "../weir.ts";

type SubscriptionInit = Omit<MessageInitShape<typeof SubscriptionSchema>, "$typeName" | "destination">;
type Destination = NonNullable<MessageInitShape<typeof SubscriptionSchema>["destination"]>;
type ValueOf<Case> = Extract<Destination, { case: Case }>["value"];

/** A subscription that matches only its own source, so that tests can share one Weir. */
export interface TestSubscription {
  readonly name: string;
  readonly secret: string;
  readonly source: string;
  /** Publishes events from its source and waits until they are stored. A string is an event id. */
  publish(...events: readonly (string | Readonly<Record<string, string>>)[]): Promise<void>;
  /** All its deliveries, oldest first. */
  deliveries(): Promise<Delivery[]>;
  /** The delivery of an event, with its attempts. */
  delivery(eventId: string): Promise<Delivery>;
  /** Waits until an event's delivery has this state, and returns it. */
  until(eventId: string, state: keyof typeof DeliveryState): Promise<Delivery>;
  /** The data of Weir's own events of one kind about it, such as "recovered", oldest first. */
  notices(kind: string): Promise<unknown[]>;
}

/** A Weir with a worker that may send webhooks to loopback. */
export interface DeliveryFixture extends AsyncDisposable {
  readonly weir: Weir;
  readonly clients: Clients;
  subscribe(destination: Destination, rest?: SubscriptionInit): Promise<TestSubscription>;
  webhook(webhook: ValueOf<"webhook">, rest?: SubscriptionInit): Promise<TestSubscription>;
  pull(pull?: ValueOf<"pull">, rest?: SubscriptionInit): Promise<TestSubscription>;
}

/** A duration message. */
export function millis(ms: number): { seconds: bigint; nanos: number } {
  return { seconds: BigInt(Math.floor(ms / 1_000)), nanos: (ms % 1_000) * 1_000_000 };
}

export async function startDeliveryFixture(options: WeirOptions = {}): Promise<DeliveryFixture> {
  const env = {
    WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
    WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
    ...options.env,
  };
  const weir = await startWeir({ workers: options.serve !== true, ...options, env });
  const clients = createClients(weir.baseUrl, await weir.token());

  async function subscribe(destination: Destination, rest: SubscriptionInit = {}): Promise<TestSubscription> {
    const subscriptionId = `test-${randomUUID().slice(0, 8)}`;
    const [name, source] = [`subscriptions/${subscriptionId}`, `/${subscriptionId}`];
    const subscription = { filter: `source = "${source}"`, ...rest, destination } as never;
    const { secret } = await clients.subscriptions.createSubscription({ subscriptionId, subscription });

    async function listed(eventId: string): Promise<Delivery> {
      const event = `events/${encodeURIComponent(source)}:${encodeURIComponent(eventId)}`;
      const { deliveries } = await clients.deliveries.listDeliveries({ parent: name, event });
      expect(deliveries).toHaveLength(1);
      return deliveries[0]!;
    }
    const withAttempts = async (found: Delivery): Promise<Delivery> =>
      (await clients.deliveries.getDelivery({ name: found.name })).delivery!;

    return {
      name,
      secret,
      source,
      delivery: async (eventId) => withAttempts(await listed(eventId)),
      async publish(...events) {
        const messages = events.map((each) => {
          const { data, ...attributes } = typeof each === "string" ? { id: each, data: undefined } : each;
          return toMessage(sketch({ source, subject: undefined, ...attributes }, data));
        });
        for (let at = 0; at < messages.length; at += 250) {
          const batch = { events: messages.slice(at, at + 250), waitFor: Stage.STORED };
          const { results } = await clients.ingest.batchCreateEvents(batch, { timeoutMs: 25_000 });
          for (const { outcome } of results) expect(outcome.value).toMatchObject({ stage: Stage.STORED });
        }
      },
      async deliveries() {
        const all: Delivery[] = [];
        let pageToken = "";
        do {
          const page = await clients.deliveries.listDeliveries({ parent: name, pageSize: 200, pageToken });
          all.push(...page.deliveries);
          pageToken = page.nextPageToken;
        } while (pageToken !== "");
        return all.toReversed();
      },
      async notices(kind) {
        const filter = `principal = "weir:system" subject = "${name}" type = "weir.subscription.${kind}"`;
        const { events } = await clients.search.searchEvents({ filter });
        const found = await Promise.all(
          events.toReversed().map((event) => clients.search.getEvent({ name: event.name })),
        );
        return found.map(
          ({ event }) => JSON.parse(String(Buffer.from(event!.cloudEvent!.data.value as string))) as unknown,
        );
      },
      until(eventId, state) {
        // The global `expect.poll` throws in a concurrent test once another has ended.
        const read = async (): Promise<Delivery> => {
          const brief = await listed(eventId);
          const found = brief.state === DeliveryState[state] ? await withAttempts(brief) : brief;
          expect(found.state).toBe(DeliveryState[state]);
          return found;
        };
        return vi.waitFor(read, { timeout: 30_000, interval: 100 });
      },
    };
  }

  return {
    weir,
    clients,
    subscribe,
    webhook: (value, rest) => subscribe({ case: "webhook", value }, rest),
    pull: (value = {}, rest) => subscribe({ case: "pull", value }, rest),
    [Symbol.asyncDispose]: () => weir[Symbol.asyncDispose](),
  };
}
