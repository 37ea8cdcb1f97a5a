import { setTimeout as sleep } from "node:timers/promises";

import { WEIR_PRINCIPAL } from "#core/own-events.ts";
import { type Cluster } from "#event-store/opensearch/cluster.ts";

import { type CloudEvent } from "../../sdk/index.ts";
import { areGroupsBuilt, auditGroups, type GroupAudit } from "../support/event-store/row-groups.ts";
import { createClients } from "../support/server/clients.ts";
import { createTestCluster } from "../support/opensearch.ts";
import { createEvent, DELIVER_SETTINGS, type DeliverResult, tortureDelivery } from "./deliver.ts";
import { type KillOptions, poll } from "../support/kills.ts";
import { createLedger, type EventName, type Row, type Verdict } from "../support/ledger.ts";
import { NODES, type Part, startPlatform } from "./platform.ts";
import { openPool } from "../support/postgres/query.ts";
import { type Audit, auditLog, untilStored } from "./audit.ts";
import { isOfSums, startSums, type SumsVerdict } from "./sums.ts";
import { payloadOf } from "./webhook-receiver.ts";

/** What a run on OpenSearch kills. The first three are one of each kind. */
export const OPENSEARCH_PARTS: readonly Part[] = [
  "worker",
  NODES[0],
  "PostgreSQL",
  NODES[1],
  "second worker",
  NODES[2],
];

/** The result of a run on OpenSearch. */
export interface OpenSearchResult extends DeliverResult {
  /** How many events were sent a second time. */
  readonly repeats: number;
  readonly primaries: Verdict;
  readonly replicas: Verdict;
  /** Weir's own events. On a busy machine, requests time out and circuits open. */
  readonly notices: number;
  readonly audit: Audit;
  /** The sums and erasures during the faults, and how many events they have added. */
  readonly sums: SumsVerdict & { readonly events: number };
  /** The row groups at the end, and whether they alone give the right sum. */
  readonly groups: GroupAudit & { readonly isSumRight: boolean };
  /** Each node's percentage of the documents, with their replicas. */
  readonly shares: Readonly<Record<string, number>>;
}

const CUSTOMERS = 100;
/** The events' times cover this span, so that indices are created between the kills. */
const SPAN_MS = 2 * 86_400_000;
/** How many events later a late repeat is sent. */
const LATE = 1_000;
/** The limit of every wait. A busy machine can take minutes to restart a node. */
const PATIENCE_MS = 300_000;

const SETTINGS = {
  ...DELIVER_SETTINGS,
  // With two workers on a busy machine, a shorter lease would keep changing hands.
  WEIR_DELIVERY_LEASE: "10s",
  WEIR_READ_DATABASE_STATEMENT_TIMEOUT: "60s",
  WEIR_OPENSEARCH_INDEX_DAYS: "1",
};

/**
 * Sends events and repeats through two workers to three nodes and to flaky webhooks, while parts are killed. Then compares
 * both copies of the documents, the row groups and the deliveries with what was acknowledged. See also sums.ts.
 */
export async function tortureOpenSearch(
  options: KillOptions<Part> & { readonly events: number },
): Promise<OpenSearchResult> {
  const { events, say } = options;
  await using platform = await startPlatform({ opensearch: true, secondWorker: true, env: SETTINGS });
  say("the platform is running");
  const began = Date.now();
  const timeOf = (index: number): Date => new Date(began - SPAN_MS * (1 - index / events));
  const create = (index: number, extensions = {}): CloudEvent =>
    createEvent(index, CUSTOMERS, timeOf(index), extensions);
  let latest = 0;
  await using summing = startSums(platform, () => timeOf(latest));
  const ledger = createLedger(events);
  let repeats = 0;
  for (let index = 0; index < events; index++) repeats += repeatedAt(index).length;

  await using pool = openPool(platform.databaseUrl, 1);
  // The customers' queues are inserted directly, which only a session that knows the store may do.
  const databaseUrl = `${platform.databaseUrl}?options=-c%20weir.event_store%3Dopensearch`;
  const delivered = await tortureDelivery(
    { ...platform, databaseUrl },
    {
      ...options,
      customers: CUSTOMERS,
      stallMs: PATIENCE_MS,
      eventsAt(index) {
        latest = index;
        ledger.sent(index, Buffer.from(payloadOf(index)));
        // Another key puts eleven of twelve repeats into another partition.
        return [
          create(index),
          ...repeatedAt(index).map((each) => create(each, { partitionkey: `again-${each}` })),
        ];
      },
      storedShare: () =>
        pool
          .query<{ passed: string | null }>("select sum(next_offset) as passed from consumer.checkpoint")
          .then(
            ({ rows }) => (Number(rows[0]!.passed) - summing.sent.records) / (events + repeats),
            // The connection may be from before a kill.
            () => 0,
          ),
    },
  );
  // The run would have failed if an event had not been acknowledged.
  for (let index = 0; index < events; index++) ledger.acknowledged(index);
  say("the deliveries have ended");
  const sums = { ...(await summing.stop()), events: summing.sent.events };
  await untilStored(platform);
  await poll(
    "the row groups to be built",
    async () => (await areGroupsBuilt(pool).catch(() => false)) || undefined,
  );

  await using cluster = await createTestCluster({ urls: platform.nodeUrls });
  const stored = await retry(async () => {
    const audit = await auditLog(platform);
    await untilReplicated(cluster);
    let notices = 0;
    const primaries = await ledger.compare(documentsOf(cluster, "_primary", () => (notices += 1)));
    if (audit.stored < primaries.rows + sums.events + notices)
      throw new Error("A notice is not in the audit yet.");
    const replicas = await ledger.compare(documentsOf(cluster, "_replica"));
    return { primaries, replicas, notices, audit, shares: await readShares(cluster) };
  }, say);
  const compared = await retry(async () => {
    const records = await untilStored(platform);
    const result = await auditGroups(createClients(platform.baseUrl, platform.token));
    if ((await untilStored(platform)) > records) throw new Error("A notice was stored during the audit.");
    return result;
  }, say);
  // Nobody can read the documents after this.
  await cluster.request({ method: "POST", path: "/weir-events-*/_close" });
  const groups = { ...compared, isSumRight: await summing.isRight() };
  const { stored: counted, deadLetters, skipped, unaccounted, contradicted } = stored.audit;
  const isWell =
    delivered.isWell &&
    [stored.primaries, stored.replicas].every(
      ({ rows, lost, altered }) => rows === events && lost.length + altered.length === 0,
    ) &&
    counted === events + sums.events + stored.notices &&
    sums.right + sums.incomplete > 0 &&
    sums.erasures > 0 &&
    sums.wrong.length + sums.unerased.length + groups.differences.length === 0 &&
    groups.otherEvents === 0 &&
    groups.isSumRight &&
    // A repeat's other key makes it a conflict. The publisher's own retry of one is another.
    deadLetters >= repeats &&
    skipped + unaccounted + contradicted === 0;
  return { ...delivered, isWell, repeats, ...stored, sums, groups };
}

/** The events to repeat after this one: itself, so that both workers race for it, or one from long before. */
function repeatedAt(index: number): readonly number[] {
  if (index % 10 === 0) return [index];
  return index % 10 === 2 && index >= LATE ? [index - LATE] : [];
}

/** Repeats a read that fails, as it can while the cluster recovers from the last kill. */
async function retry<Result>(read: () => Promise<Result>, say: (line: string) => void): Promise<Result> {
  const giveUp = Date.now() + PATIENCE_MS;
  for (;;) {
    try {
      return await read();
    } catch (error) {
      if (Date.now() > giveUp) throw error;
      say(`reading again after: ${String(error)}`);
      await sleep(1_000);
    }
  }
}

/** @throws unless every copy of every shard is in place and refreshed. */
async function untilReplicated(cluster: Cluster): Promise<void> {
  await cluster.request({
    method: "GET",
    path: "/_cluster/health",
    query: {
      wait_for_status: "green",
      wait_for_no_relocating_shards: true,
      wait_for_nodes: NODES.length,
      timeout: "20s",
    },
  });
  assertComplete(await cluster.request({ method: "POST", path: "/_refresh" }));
}

interface Answered {
  readonly _shards: { readonly total: number; readonly successful: number };
}

function assertComplete({ _shards: { total, successful } }: Answered): void {
  if (successful < total) throw new Error(`Only ${successful} of ${total} shards responded.`);
}

interface Page extends Answered {
  readonly _scroll_id: string;
  readonly hits: { readonly hits: readonly { readonly _source: Record<"attributes" | "text", string> }[] };
}

/** Yields the documents, apart from Weir's own events and those of the sums. */
async function* documentsOf(
  cluster: Cluster,
  preference: "_primary" | "_replica",
  onNotice?: () => void,
): AsyncGenerator<Row> {
  const scroll = "5m";
  let page = await cluster.request<Page>({
    method: "POST",
    path: "/weir-events-*/_search",
    query: { scroll, preference },
    body: { size: 2_000, sort: ["_doc"] },
  });
  for (;;) {
    const { _scroll_id: id, hits } = page;
    assertComplete(page);
    if (hits.hits.length === 0) return;
    for (const { _source: source } of hits.hits) {
      const attributes = JSON.parse(source.attributes) as EventName & { readonly principal: string };
      if (attributes.principal === WEIR_PRINCIPAL) onNotice?.();
      else if (!isOfSums(attributes)) yield { ...attributes, data: Buffer.from(source.text) };
    }
    page = await cluster.request({
      method: "POST",
      path: "/_search/scroll",
      body: { scroll, scroll_id: id },
    });
  }
}

async function readShares(cluster: Cluster): Promise<Record<string, number>> {
  const { nodes } = await cluster.request<{
    nodes: Record<
      string,
      { readonly name: string; readonly indices: { readonly docs: { readonly count: number } } }
    >;
  }>({ method: "GET", path: "/_nodes/stats/indices/docs" });
  const counts = Object.values(nodes).map(({ name, indices }) => ({ name, count: indices.docs.count }));
  const total = counts.reduce((sum, { count }) => sum + count, 0);
  return Object.fromEntries(
    counts.map(({ name, count }) => [name, Math.round((1_000 * count) / total) / 10]),
  );
}
