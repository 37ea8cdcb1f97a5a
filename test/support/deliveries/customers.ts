import { randomBytes } from "node:crypto";
import { type MessageInitShape } from "@bufbuild/protobuf";

import { type SubscriptionSchema } from "#gen/weir/v1/subscription_pb.ts";
import { createKeyring } from "#destinations/keyring.ts";

import { openPool } from "../postgres/query.ts";
import { type Clients } from "../server/clients.ts";
import { sketch, toMessage } from "../server/events.ts";

/** The WEIR_SECRET_KEYS that {@link createCustomerWebhooks} needs. */
export const SECRET_KEY: string = randomBytes(32).toString("base64");

/** Webhooks that differ only in whose events they get. */
export interface Customers extends Pick<MessageInitShape<typeof SubscriptionSchema>, "retry"> {
  /** Webhook N is `subscriptions/PREFIX-N` and has the filter `ext.customer = "PREFIX-N"`. N starts at 0. */
  readonly prefix: string;
  readonly count: number;
  /** Instead, webhook N is `tenants/PREFIX-N/subscriptions/hook`, and has a filter for the type `com.acme.order.*`. */
  readonly areTenants?: boolean;
  /** Webhook N posts to `URL?N`. */
  readonly url: string;
  readonly webhook?: Omit<
    Extract<MessageInitShape<typeof SubscriptionSchema>["destination"], { case: "webhook" }>["value"],
    "$typeName"
  >;
}

const COPY = `
with copies as (
  insert into delivery.subscription (id, description, filter, ordered, retry, destination, secrets)
  select copy.id, description, replace(filter, $2 || '-0', $2 || '-' || n), ordered, retry,
    destination || jsonb_build_object('url', $3 || '?' || n), copy.secrets
  from delivery.subscription, unnest($4::text[], $5::bytea[]) with ordinality as copy (id, secrets, n) where key = $1
  returning key
), queues as (insert into delivery.queue (subscription) select key from copies)
update delivery.subscription_list set version = gen_random_uuid()`;

/**
 * Creates the first webhook through the API and copies its rows, which is far quicker than thousands of calls. No event
 * may be on its way meanwhile. Returns their common signing secret.
 */
export async function createCustomerWebhooks(
  { clients, databaseUrl }: { readonly clients: Clients; readonly databaseUrl: string },
  { prefix, count, areTenants, url, webhook, retry }: Customers,
): Promise<string> {
  const [first = "", ...others] = Array.from(
    { length: count },
    (_, at) => `${prefix}-${at}${areTenants ? "/hook" : ""}`,
  );
  const { secret } = await clients.subscriptions.createSubscription({
    ...(areTenants ? { parent: `tenants/${prefix}-0`, subscriptionId: "hook" } : { subscriptionId: first }),
    subscription: {
      filter: areTenants ? 'type = "com.acme.order.*"' : `ext.customer = "${first}"`,
      retry,
      destination: { case: "webhook", value: { ...webhook, url: `${url}?0` } },
    },
  });
  await using pool = openPool(databaseUrl, 1);
  const { rows } = await pool.query<{ key: number; secrets: Buffer }>(
    "select key, secrets from delivery.subscription where id = $1",
    [first],
  );
  const keyring = createKeyring([SECRET_KEY]);
  const secrets = keyring.decrypt(rows[0]!.secrets, first);
  const copies = others.map((id) => keyring.encrypt(secrets, id));
  await pool.query(COPY, [rows[0]!.key, prefix, url, others, copies]);
  return secret;
}

/** Sends events to the webhooks in turn while storing is paused, and then resumes it. Event N has the id N. */
export async function sendBacklog(
  { consumers, ingest }: Clients,
  { prefix, count }: Pick<Customers, "prefix" | "count">,
  total: number,
): Promise<void> {
  const { name } = (await consumers.listConsumers({})).consumers[0]!;
  await consumers.pauseConsumer({ name, wait: { seconds: 25n } });
  for (let sent = 0; sent < total; sent += 250) {
    const events = Array.from({ length: 250 }, (_, at) =>
      toMessage(
        sketch({ id: String(sent + at), subject: String(at), customer: `${prefix}-${(sent + at) % count}` }),
      ),
    );
    await ingest.batchCreateEvents({ events }, { timeoutMs: 25_000 });
  }
  await consumers.resumeConsumer({ name });
}
