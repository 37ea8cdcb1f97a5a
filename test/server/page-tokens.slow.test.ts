import { randomBytes } from "node:crypto";
import { afterAll, beforeAll, expect, test, vi } from "vitest";

import { createApplication, record } from "../support/outbox/application.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { createClients } from "../support/server/clients.ts";
import { sql } from "../support/server/poison.ts";

// During an upgrade, one release can answer the first page of a list and another release the second.

interface List {
  readonly method: string;
  readonly request?: object;
  /** What 0.9.0 returned with the first item. */
  readonly token: string;
  /** Text that only the second item has. */
  readonly second: string;
  /** Whether a token has the time of the first request, so that no two tokens are equal. */
  readonly hasTime?: boolean;
}

const LISTS: readonly List[] = [
  { method: "admin.v1.ApiKeyService/ListApiKeys", token: "YQ", second: 'apiKeys/b"' },
  {
    method: "admin.v1.AuditService/ListAuditEntries",
    token: "AgAGR0hGIEAAAAAAAAAAAAAAAAACf_gAAAAAAABcH7L5",
    second: 'auditEntries/1"',
  },
  {
    method: "admin.v1.DeadLetterAdminService/ListDeadLetters",
    token: "AgAGR0hGIEAAAAAAAAAAAAAAAAPpQnotWgfBsABwb3N0Z3Jlc35ldmVudHODqi46",
    second: ':0:1002"',
    hasTime: true,
  },
  {
    method: "admin.v1.DeadLetterAdminService/ReplayDeadLetters",
    request: { pageSize: undefined },
    token: "AgAGR0hGIEAAAAAAAAAAAAAAAAfQQnotWgfD8ABwb3N0Z3Jlc35ldmVudHMzwmq-",
    second: ':0:2001"',
    hasTime: true,
  },
  {
    method: "admin.v1.DeadLetterAdminService/ListRedrives",
    token: "AgAAAAAAHoSAAAAAAAAAAAAAAAAAf_gAAAAAAAAyk_-zIA",
    second: "redrives/1",
  },
  {
    method: "admin.v1.ErasureService/ListErasures",
    token: "AgAAAAAAAAAAAAAAAAAAAAAAAAACf_gAAAAAAACbysMn",
    second: 'erasures/1"',
  },
  {
    method: "admin.v1.ErasureService/ListErasedItems",
    token: "AgAAAAAAAAAAAAAAAAAAAAAAAAABf_gAAAAAAAAc5dAf",
    second: "gone:b",
  },
  {
    method: "admin.v1.OutboxAdminService/ListOutboxEntries",
    request: { parent: "outboxes/shop" },
    token: "AgAAAAAAAAAAAAAAAAAAAAAAAAABf_gAAAAAAAA8mv_t",
    second: 'entries/2"',
  },
  {
    method: "v1.DeliveryService/ListDeliveries",
    request: { parent: "subscriptions/-" },
    token: "AgAGR0hGIEAAAAAAAAAAAAAAAAACf_gAAAAAAAD-fmap",
    second: 'deliveries/1"',
  },
  {
    method: "v1.DeliveryService/ListRecoveries",
    token: "AgAAAAAAAAAAAAAAAAAAAAAAAAACf_gAAAAAAAA2yBuB",
    second: 'recoveries/1"',
  },
  {
    method: "v1.EventTypeService/ListEventTypes",
    request: { describedOnly: true },
    token: "YQ",
    second: 'eventTypes/b"',
  },
  { method: "v1.SourceService/ListSources", token: "YQ", second: 'sources/b"' },
  {
    method: "v1.SourceService/ListRejections",
    request: { parent: "sources/a" },
    token: "Mg",
    second: "request-1",
  },
  { method: "v1.SubscriptionService/ListSubscriptions", token: "YQ", second: 'subscriptions/b"' },
  { method: "v1.TenantService/ListTenants", token: "YQ", second: 'tenants/b"' },
  {
    method: "v1.TenantService/ListTenantTokens",
    request: { parent: "tenants/a" },
    token: "Mg",
    second: 'tokens/1"',
  },
];

const TIME = "2026-01-01T00:00:00Z";
const stack = new AsyncDisposableStack();
let weir: Weir;

async function call(method: string, request: object): Promise<{ readonly nextPageToken?: string }> {
  const response = await fetch(`${weir.baseUrl}/weir.${method}`, {
    method: "POST",
    headers: { authorization: `Bearer ${await weir.token()}`, "content-type": "application/json" },
    body: JSON.stringify(request),
  });
  if (!response.ok) throw new Error(`${method}: ${await response.text()}`);
  return (await response.json()) as object;
}

beforeAll(async () => {
  const shop = stack.use(await createApplication());
  const env = {
    WEIR_OUTBOXES: `shop=${shop.relayUrl}`,
    WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
  };
  weir = stack.use(await startWeir({ env }));
  await weir.startWorker({ WEIR_WORKER_ROLES: "persist" });
  const clients = createClients(weir.baseUrl, await weir.token());
  for (const id of ["a", "b"]) {
    await record(shop.app, { id });
    await clients.apiKeys.createApiKey({ apiKeyId: id, apiKey: { scopes: ["events.read"] } });
    await clients.eventTypes.updateEventType({ eventType: { name: `eventTypes/${id}`, description: id } });
    await clients.tenants.updateTenant({ tenant: { name: `tenants/${id}`, displayName: id } });
    await clients.tenants.createTenantToken({ parent: "tenants/a" });
    await call("v1.SourceService/CreateSource", {
      sourceId: id,
      source: { scheme: { provider: "PROVIDER_GITHUB" } },
      secret: id,
    });
    await call("v1.SubscriptionService/CreateSubscription", {
      subscriptionId: id,
      subscription: { filter: "type = a", pull: {} },
    });
    await call("v1.DeliveryService/RecoverDeliveries", {
      subscription: `subscriptions/${id}`,
      since: TIME,
      mode: "RECOVERY_MODE_FAILED",
      dryRun: false,
    });
    await call("admin.v1.ErasureService/ApplyErasedItems", {
      items: [{ name: `events/gone:${id}`, time: TIME, eraseTime: TIME }],
      dryRun: false,
    });
  }
  const attributes = { time: { ceTimestamp: new Date().toISOString() } };
  await call("v1.IngestService/CreateEvent", {
    event: { specVersion: "1.0", id: "1", source: "/shop", type: "a", attributes },
  });
  await vi.waitUntil(async () => (await sql(weir, "select from delivery.delivery")).length === 2, 30_000);
  // Tokens contain ids and times, so these must be the same in every run. A replay plans 1,000 dead letters at most.
  await sql(
    weir,
    `update delivery.delivery set created_at = '${TIME}';
     delete from admin.audit_entry where id > 2;
     update admin.audit_entry set time = '${TIME}';
     insert into admin.source_rejection (source, rejected_at, reason, delivery_id, likely_cause, verified)
       select 1, now(), 'SIGNATURE_INVALID', 'request-' || n, '', false from generate_series(1, 2) n;
     insert into admin.redrive (id, group_id, state, filter, max_per_second, dry_run, started_by, snapshot_time, started_at, ended_at)
       select n, '${weir.group}', 'CANCELLED', '', 10, false, 'alice', now(), to_timestamp(n), now() from generate_series(1, 2) n;
     insert into consumer.dead_letter (time, record_time, "offset", partition, attempt, group_id, topic, letter_topic, reason, detail)
       select '${TIME}', now(), n, 0, 99, '${weir.group}', '${weir.topic}', '${weir.deadLetterTopic}', 'MALFORMED', ''
       from generate_series(1001, 2001) n`,
  );
});
afterAll(() => stack.disposeAsync());

test.for(LISTS)(
  "$method has the page tokens of 0.9.0",
  async ({ method, request, token, second, hasTime }) => {
    const first = await call(method, { pageSize: 1, ...request });
    expect(JSON.stringify(first)).not.toContain(second);
    expect(first.nextPageToken === token).toBe(!hasTime);
    const next = await call(method, { pageSize: 1, ...request, pageToken: token });
    expect(JSON.stringify(next)).toContain(second);
  },
);
