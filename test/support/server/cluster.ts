import { type AuditEntry } from "#gen/weir/admin/v1/audit_pb.ts";

import { type Weir, startWeir } from "../weir.ts";
import { accepted, type WorkerFixture, eventRecord, openWorkerFixture } from "../workers/fixture.ts";
import { type Clients, createClients } from "./clients.ts";

/** A consumer group with its topic, its database and the servers that a test starts for it. */
export interface Cluster extends AsyncDisposable {
  readonly fixture: WorkerFixture;
  /** The resource name of the group. */
  readonly name: string;
  /** Starts a server whose clients act as alice. */
  startServer(options?: Parameters<typeof startWeir>[0]): Promise<Weir & { readonly clients: Clients }>;
  /** Publishes a number of events to a partition, or one event per given timestamp. */
  publish(partition: number, events: number | readonly number[]): Promise<void>;
}

/**
 * A cluster with no servers or workers yet. Takes the arguments of {@link openWorkerFixture}, with three partitions by default.
 */
export async function openCluster(...on: Parameters<typeof openWorkerFixture>): Promise<Cluster> {
  const stack = new AsyncDisposableStack();
  const [partitions = 3, postgres] = on;
  const fixture = stack.use(await openWorkerFixture(partitions, postgres));
  return {
    fixture,
    name: `consumers/${fixture.group}`,
    async startServer(options = {}) {
      const weir = stack.use(
        await startWeir({
          databaseUrl: fixture.databaseUrl,
          ...options,
          env: {
            ...(fixture.log.broker && {
              WEIR_TOPIC_EVENTS: fixture.events,
              WEIR_TOPIC_DEAD_LETTERS: fixture.deadLetters,
            }),
            WEIR_TOPIC_EVENTS_PARTITIONS: String(fixture.partitions),
            WEIR_PERSIST_GROUP: fixture.group,
            ...options.env,
          },
        }),
      );
      return { ...weir, clients: createClients(weir.baseUrl, await weir.token()) };
    },
    async publish(partition, events) {
      const times = typeof events === "number" ? Array<number>(events).fill(Date.now()) : events;
      const records = times.map((timestamp) => ({
        ...eventRecord(fixture, accepted(), partition),
        timestamp,
      }));
      await fixture.publish(...records);
    },
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

/** Audits the log and returns its totals. Rejects if any offset is unaccounted or contradicted. */
export async function auditClean({ accounting }: Clients): Promise<{ stored: bigint; skipped: bigint }> {
  const total = { stored: 0n, skipped: 0n };
  for await (const each of accounting.auditLog({})) {
    const { partition, unaccounted, contradicted, anotherLog, highWater, logEnd } = each;
    if (unaccounted + contradicted > 0n || anotherLog || (highWater ?? 0n) !== logEnd)
      throw new Error(
        `partition ${partition}: ${unaccounted} unaccounted, ${contradicted} contradicted, ${highWater} of ${logEnd}`,
      );
    total.stored += each.stored;
    total.skipped += each.skipped;
  }
  return total;
}

/** The audit entry of the last call. */
export async function newestEntry({ audit }: Clients): Promise<AuditEntry> {
  const { auditEntries } = await audit.listAuditEntries({ pageSize: 1 });
  return auditEntries[0]!;
}
