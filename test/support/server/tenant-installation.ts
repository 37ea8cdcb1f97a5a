import { Stage } from "#gen/weir/v1/event_pb.ts";
import { type TailBatch, type TailEventsResponse } from "#gen/weir/v1/tail_pb.ts";

import { type Clients, createClients } from "./clients.ts";
import { type Sketch, toMessage } from "./events.ts";
import { createTenantClients, type TenantClients } from "../tenants.ts";
import { startWeir, type Weir, type WeirOptions } from "../weir.ts";

/** A Weir with a worker, and clients of its operator and of the tenant acme. */
export interface Installation extends AsyncDisposable {
  readonly weir: Weir;
  readonly operator: Clients;
  readonly acme: TenantClients;
  /** Resolves once the events are stored. */
  publish(this: void, ...events: readonly Sketch[]): Promise<void>;
  setPublic(this: void, type: string, isPublic: boolean): Promise<void>;
}

/** Starts an installation in which these types are public. */
export async function startInstallation(
  publicTypes: readonly string[],
  env: Readonly<Record<string, string>> = {},
  options: Pick<WeirOptions, "databaseUrl"> = {},
): Promise<Installation> {
  const weir = await startWeir({
    ...options,
    workers: true,
    env: {
      WEIR_SEARCH_FACET_EXTENSIONS: "tenant",
      WEIR_TENANT_LIMITS: "requests_per_second=10000,tails=100",
      ...env,
    },
  });
  const operator = createClients(weir.baseUrl, await weir.token());
  const setPublic: Installation["setPublic"] = async (type, isPublic) => {
    const eventType = { name: `eventTypes/${type}`, public: isPublic };
    await operator.eventTypes.updateEventType({
      eventType,
      updateMask: { paths: ["public"] },
      maxDroppedDeliveries: -1,
    });
  };
  for (const type of publicTypes) await setPublic(type, true);
  return {
    weir,
    operator,
    acme: await createTenantClients(weir, "acme"),
    async publish(...events) {
      const request = { events: events.map(toMessage), waitFor: Stage.STORED };
      // A wait can end before a starved worker has started. Repeating the events stores nothing twice.
      for (;;) {
        const { results } = await operator.ingest.batchCreateEvents(request);
        if (results.some(({ outcome }) => outcome.case !== "receipt"))
          throw new Error("An event was rejected.");
        if (
          results.every(({ outcome }) => outcome.case === "receipt" && outcome.value.stage === Stage.STORED)
        )
          return;
      }
    },
    setPublic,
    [Symbol.asyncDispose]: () => weir[Symbol.asyncDispose](),
  };
}

/** An open tail. */
export interface Tail extends Disposable {
  /** The cursor at which it opened. */
  readonly cursor: string;
  /** Waits for the next batches. */
  take(batches: number): Promise<readonly TailBatch[]>;
}

/** Opens a tail, and resolves once the server has confirmed it. */
export async function openTail(
  { tail }: Clients,
  request: Parameters<Clients["tail"]["tailEvents"]>[0] = {},
): Promise<Tail> {
  const closed = new AbortController();
  const messages = tail.tailEvents(request, { signal: closed.signal })[Symbol.asyncIterator]();
  const next = async () => ((await messages.next()).value as TailEventsResponse).message;
  return {
    cursor: (await next()).value!.cursor,
    async take(count) {
      const batches: TailBatch[] = [];
      while (batches.length < count) {
        const message = await next();
        if (message.case === "batch") batches.push(message.value);
      }
      return batches;
    },
    [Symbol.dispose]: () => closed.abort(),
  };
}
