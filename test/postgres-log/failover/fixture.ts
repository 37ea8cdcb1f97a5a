import { expect, vi } from "vitest";

import { type Event, Stage } from "#gen/weir/v1/event_pb.ts";

import { queryOnce } from "../../support/postgres/query.ts";
import { type Clients, createClients } from "../../support/server/clients.ts";
import { sketch, toMessage } from "../../support/server/events.ts";
import { type OpenTail, type TailRequest } from "../../support/server/tailing.ts";
import { startWeir, type Weir, type WeirOptions } from "../../support/weir.ts";
import { type Cluster, PATIENT } from "../../support/postgres/cluster.ts";

/** Leaves out Weir's own alerts. */
export const OURS = 'source = "/test/server"';

/** A process of Weir, and what its users do. */
export interface Node extends AsyncDisposable {
  readonly weir: Weir;
  readonly clients: Clients;
  /** Publishes events one at a time, retries as a producer does, and waits until they are stored. */
  publish(ids: readonly string[], waitFor?: Stage): Promise<void>;
  /** The sorted ids that a search finds. */
  search(): Promise<readonly string[]>;
}

/** Starts a server on the cluster. All of them belong to one installation. */
export async function startNode({ url }: Pick<Cluster, "url">, options: WeirOptions = {}): Promise<Node> {
  const env = { WEIR_PERSIST_GROUP: "weir.persist.v1", ...options.env };
  const weir = await startWeir({ ...options, eventLog: "postgres", databaseUrl: url, env });
  const clients = createClients(weir.baseUrl, await weir.token());
  return {
    weir,
    clients,
    async publish(ids, waitFor = Stage.STORED) {
      for (const id of ids) {
        const event = toMessage(sketch({ id, partitionkey: "key" }));
        await vi.waitFor(async () => {
          expect((await clients.ingest.createEvent({ event, waitFor })).receipt?.stage).toBe(waitFor);
        }, PATIENT);
      }
    },
    search: async () =>
      idsOf(
        (await vi.waitFor(() => clients.search.searchEvents({ filter: OURS, pageSize: 500 }), PATIENT))
          .events,
      ),
    [Symbol.asyncDispose]: async () => weir[Symbol.asyncDispose](),
  };
}

/** Ids such as "lost-0" and "lost-1". */
export function named(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, index) => `${prefix}-${index}`);
}

/** The sorted ids of events. */
export function idsOf(events: readonly Event[]): readonly string[] {
  return events.map(({ cloudEvent }) => cloudEvent!.id).toSorted();
}

/** The start of a tail that resumes. */
export function from(cursor: string): TailRequest {
  return { filter: OURS, start: { case: "cursor", value: cursor } };
}

/** The next message that is not a heartbeat. */
export async function nextNews(tail: OpenTail): ReturnType<OpenTail["next"]> {
  for (;;) {
    const message = await tail.next();
    if (message.case !== "heartbeat") return message;
  }
}

/** How many loss periods the primary has. */
export async function countLosses({ url }: Pick<Cluster, "url">): Promise<number> {
  return (await queryOnce(url, "select from consumer.loss_period")).length;
}
