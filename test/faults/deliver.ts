import { setTimeout as sleep } from "node:timers/promises";
import { type Duration, durationFromMs } from "@bufbuild/protobuf/wkt";

import { WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";

import { type CloudEvent, cloudEvent, createWeirClient } from "../../sdk/index.ts";
import { createCustomerWebhooks, SECRET_KEY } from "../support/deliveries/customers.ts";
import { createClients } from "../support/server/clients.ts";
import { createRandom } from "../support/random.ts";
import {
  createKiller,
  type Killer,
  type KillOptions,
  pause,
  runTogether,
  watchProgress,
} from "../support/kills.ts";
import { nameOf, SOURCE } from "../support/ledger.ts";
import { type Part, type Platform } from "./platform.ts";
import { queryOnce } from "../support/postgres/query.ts";
import {
  type CheckingReceiver,
  payloadOf,
  type Problems,
  type Receiver,
  startCheckingReceiver,
} from "./webhook-receiver.ts";

/** Settings that shorten the waits after a kill, and the key for the webhooks' secrets. */
export const DELIVER_SETTINGS: Readonly<Record<string, string>> = {
  WEIR_SECRET_KEYS: SECRET_KEY,
  WEIR_DELIVERY_LEASE: "2s",
  WEIR_CIRCUIT_PROBE_DELAY: "100ms",
  WEIR_CIRCUIT_MAX_PROBE_DELAY: "1s",
};

export interface DeliverOptions extends KillOptions<Part> {
  readonly events: number;
  /** How many more webhooks share the events between them, one each. */
  readonly customers: number;
  /** What to publish for each index, in place of one event from now. See {@link createEvent}. */
  readonly eventsAt?: (index: number) => readonly CloudEvent[];
  /** The share of the events that is stored. If given, the kills interrupt storing rather than delivery. */
  readonly storedShare?: () => Promise<number>;
  /** How long the run may go without a delivery. */
  readonly stallMs?: number;
}

export interface DeliverResult {
  /** Whether every matching event reached its receiver intact, and has exactly one delivery, which is DELIVERED. */
  readonly isWell: boolean;
  readonly killed: Partial<Record<Part, number>>;
  readonly subscriptions: Readonly<Record<string, SubscriptionResult>>;
}

type SubscriptionResult = Receiver["counts"] & {
  /** The number of delivery rows in each state. */
  readonly deliveries: Readonly<Record<string, number>>;
  readonly problems: Partial<Problems>;
};

type Target = Pick<Platform, "baseUrl" | "token" | "databaseUrl" | "killAndRestart">;

interface Plan {
  readonly filter: string;
  readonly matches: (index: number) => boolean;
  readonly format?: WebhookFormat;
  readonly ordered?: boolean;
  readonly maxInFlight?: number;
}

const CUSTOMERS = "customers";
/** A schedule that outlasts the faults, and makes no run wait. */
export const RETRY: { delays: Duration[] } = {
  delays: Array.from({ length: 30 }, () => durationFromMs(100)),
};
const TIMEOUT = durationFromMs(2_000);
const typeOf = (index: number): string => (index % 4 === 0 ? "order.paid" : "order.placed");
const subjectOf = (index: number): string => `customers/${index % 499}`;
const tenantOf = (index: number): string => `t${index % 5}`;

const PLANS: Readonly<Record<string, Plan>> = {
  all: { filter: `source = "${SOURCE}"`, matches: () => true },
  binary: {
    filter: 'type = "order.paid"',
    matches: (index) => index % 4 === 0,
    format: WebhookFormat.BINARY,
  },
  thin: {
    filter: 'type = "order.*" AND ext.tenant = "t0"',
    matches: (index) => index % 5 === 0,
    format: WebhookFormat.THIN,
  },
  ordered: { filter: 'ext.tenant = "t1"', matches: (index) => index % 5 === 1, ordered: true },
  narrow: {
    filter: 'type = "order.paid" AND ext.tenant = "t2"',
    matches: (index) => index % 4 === 0 && index % 5 === 2,
    maxInFlight: 4,
  },
};

/**
 * Sends events to five flaky webhooks and those of the customers while parts of Weir are killed, waits until no delivery is unfinished, and
 * compares. The target needs {@link DELIVER_SETTINGS}.
 */
export async function tortureDelivery(target: Target, options: DeliverOptions): Promise<DeliverResult> {
  await using stack = new AsyncDisposableStack();
  const receivers = new Map<string, CheckingReceiver>();
  for (const [id, plan] of Object.entries(PLANS)) {
    const expectation = {
      events: options.events,
      matches: plan.matches,
      payload: plan.format === WebhookFormat.THIN ? () => undefined : payloadOf,
      keyOf: plan.ordered === true ? subjectOf : undefined,
    };
    const random = createRandom(options.seed + receivers.size + 1);
    const receiver = stack.use(await startCheckingReceiver(expectation, random));
    receiver.secret = await subscribe(target, id, plan, receiver.url);
    receivers.set(id, receiver);
  }
  const { events, customers, storedShare, stallMs } = options;
  const pathOf = (index: number): string => `/hook?${index % customers}`;
  const everything = { events, matches: () => true, payload: payloadOf, pathOf };
  const shared = stack.use(await startCheckingReceiver(everything, createRandom(options.seed)));
  shared.secret = await createCustomerWebhooks(
    { ...target, clients: createClients(target.baseUrl, target.token) },
    { prefix: CUSTOMERS, count: customers, url: shared.url, retry: RETRY, webhook: { timeout: TIMEOUT } },
  );
  receivers.set(CUSTOMERS, shared);
  const total = (name: "accepted" | "expected"): number =>
    [...receivers.values()].reduce((sum, { counts }) => sum + counts[name], 0);
  const progress = (): number => total("accepted") / total("expected");

  const failed = new AbortController();
  using _watching = watchDeliveries(
    target,
    () => `${total("accepted")} of ${total("expected")} received`,
    failed,
    stallMs,
  );
  // Storing resumes only after a killed worker's Kafka session has expired. The lead keeps delivery busy until then.
  const killer = createKiller(options, storedShare === undefined ? 2 : 0, failed.signal);
  const killed = await runTogether(
    killer.run({ progress: storedShare ?? progress, killAndRestart: (part) => target.killAndRestart(part) }),
    publish(target, options, killer, failed),
    failed,
  );
  const isBusy = async (): Promise<boolean> =>
    progress() < 1 || ((await storedShare?.()) ?? 1) < 1 || (await hasUnfinished(target));
  // A stall ends this wait too, and the result then shows what is missing.
  while (!failed.signal.aborted && (await isBusy())) await pause(failed.signal, 200).catch(() => {});

  return { ...(await compareDeliveries(target, receivers)), killed };
}

/** Like `watchProgress`, but finishing a delivery is progress too, even if its receiver has had the event before. */
export function watchDeliveries(
  { databaseUrl }: Target,
  describe: () => string,
  failed: AbortController,
  everyMs?: number,
): Disposable {
  let finished = "0";
  async function progress(): Promise<string> {
    const counting = queryOnce<{ count: string }>(
      databaseUrl,
      "select count(finished_at) from delivery.delivery",
    );
    // A fault may have just taken PostgreSQL away.
    const rows = await Promise.race([counting.catch(() => []), sleep(20_000, [], { ref: false })]);
    finished = rows[0]?.count ?? finished;
    return `${describe()}, ${finished} deliveries finished`;
  }
  return watchProgress(progress, failed, everyMs);
}

/** Compares what the receiver of each subscription got with what it should have, and with the deliveries in the database. */
export async function compareDeliveries(
  target: Target,
  receivers: ReadonlyMap<string, Receiver>,
): Promise<Omit<DeliverResult, "killed">> {
  const rows = await queryOnce<{ id: string; state: string; count: number }>(
    target.databaseUrl,
    `select split_part(subscription.id, '-', 1) as id, delivery.state, count(*)::int
    from delivery.delivery join delivery.subscription on key = delivery.subscription group by 1, 2`,
  );
  const results = [...receivers].map(([id, receiver]): [string, SubscriptionResult] => {
    const states = rows.filter((row) => row.id === id).map(({ state, count }) => [state, count] as const);
    return [
      id,
      { ...receiver.counts, deliveries: Object.fromEntries(states), problems: receiver.problems() },
    ];
  });
  const isWell = results.every(
    ([, { expected, deliveries, problems }]) =>
      Object.values(problems).flat().length === 0 &&
      Object.keys(deliveries).every((state) => state === "DELIVERED") &&
      (deliveries["DELIVERED"] ?? 0) === expected,
  );
  return { isWell, subscriptions: Object.fromEntries(results) };
}

/** Creates a webhook, and returns its signing secret. */
export async function subscribe(
  target: Target,
  subscriptionId: string,
  plan: Omit<Plan, "matches">,
  url: string,
): Promise<string> {
  const { filter, format = WebhookFormat.STRUCTURED, ordered = false, maxInFlight = 0 } = plan;
  const { secret } = await createClients(target.baseUrl, target.token).subscriptions.createSubscription({
    subscriptionId,
    subscription: {
      filter,
      ordered,
      retry: RETRY,
      destination: { case: "webhook", value: { url, format, maxInFlight, timeout: TIMEOUT } },
    },
  });
  return secret;
}

async function publish(
  { baseUrl, token }: Target,
  { events, customers, eventsAt = (index) => [createEvent(index, customers, new Date())] }: DeliverOptions,
  killer: Killer<Part>,
  failed: AbortController,
): Promise<void> {
  const weir = createWeirClient({ baseUrl, token, timeoutMs: 15_000 });
  await using publisher = weir.publisher({ timeoutMs: 600_000, signal: failed.signal });
  for (let index = 0; index < events; index++) {
    await killer.admit(index / events);
    for (const event of eventsAt(index)) {
      await publisher.ready();
      publisher
        .publish(event)
        .catch((cause: unknown) =>
          failed.abort(new Error(`Event ${index} was not acknowledged.`, { cause })),
        );
    }
  }
  await publisher.flush();
}

/** The event that the receivers expect for this index. Those with an index of 1 modulo 5 must keep their partition key. */
export function createEvent(
  index: number,
  customers: number,
  time: Date,
  extensions: Readonly<Record<string, string>> = {},
): CloudEvent {
  return cloudEvent({
    ...nameOf(index),
    type: typeOf(index),
    subject: subjectOf(index),
    time,
    datacontenttype: "text/plain",
    data: payloadOf(index),
    extensions: { tenant: tenantOf(index), customer: `${CUSTOMERS}-${index % customers}`, ...extensions },
  });
}

/** Whether any delivery is unfinished. */
export async function hasUnfinished({ databaseUrl }: Target): Promise<boolean> {
  return (
    (await queryOnce(databaseUrl, "select from delivery.delivery where finished_at is null limit 1")).length >
    0
  );
}
