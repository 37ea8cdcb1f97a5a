import { setImmediate, setTimeout as sleep } from "node:timers/promises";

import { type PlainEvent, PostponeDelivery, RejectDelivery, RetryDelivery } from "../../../sdk/index.ts";
import { type InboxLibrary } from "../../support/outbox/inbox-libraries.ts";
import { type Entry } from "./ledger.ts";
import { type Consumer, type Fault, HOUR_MS } from "./scenario.ts";

/** A transaction, and the way to record an event's effect in it. */
export interface Database {
  readonly tx: object;
  readonly record: (event: { source: string; type: string }) => Promise<unknown>;
}

/** An event, and the database if its work is to be done there. */
export interface Job {
  readonly event: PlainEvent;
  readonly database?: Database | undefined;
  readonly delivery?: { readonly signal: AbortSignal };
}

/** The application behind a scenario's handler. It does the work, suffers the faults, and writes the ledger. */
export class Work {
  readonly library: InboxLibrary;
  readonly write: (entry: Entry) => void;
  readonly #always: Map<string, Fault>;
  readonly #once: Map<string, Fault>;
  readonly #hangs = Promise.withResolvers<void>();

  constructor({ always = {}, once = {} }: Consumer, library: InboxLibrary, write: (entry: Entry) => void) {
    this.library = library;
    this.write = write;
    this.#always = new Map(Object.entries(always));
    this.#once = new Map(Object.entries(once));
  }

  endHangs(): void {
    this.#hangs.resolve();
  }

  /** Lasts until `endHangs`. */
  hang(): Promise<void> {
    this.write({ kind: "hang" });
    return this.#hangs.promise;
  }

  /** A slow query that belongs to no handler. */
  async queryElsewhere(seconds: number): Promise<void> {
    await this.library.query(this.library.client, `select pg_sleep(${seconds})::text`);
    this.write({ kind: "queryElsewhere" });
  }

  repair(): void {
    this.#always.clear();
    this.write({ kind: "repair" });
  }

  /** Returns the job's query if its fault is "returnUnrunQuery". */
  unrunQuery({ event: { source, id }, database }: Job): unknown {
    return this.#always.get(id) === "returnUnrunQuery"
      ? this.library.buildInsert!(database!.tx, { source, id })
      : undefined;
  }

  /** Does all these jobs, or none. */
  async do(...jobs: readonly Job[]): Promise<void> {
    const ids = jobs.map(({ event }) => event.id);
    this.write({ kind: "began", ids });
    try {
      await setImmediate();
      for (const job of jobs) {
        if (job.database !== undefined) for (const write of writesOf(job, this.library)) await write();
        await this.sufferFault(job);
      }
    } catch (error) {
      this.write({ kind: "failed", ids });
      throw error;
    }
    this.write({ kind: "done", ids });
  }

  /** Lets the event's fault happen, if it has one. */
  async sufferFault(job: Job): Promise<void> {
    const { id } = job.event;
    const fault = this.#once.get(id) ?? this.#always.get(id);
    this.#once.delete(id);
    if (fault !== undefined) await this.#suffer(fault, job);
  }

  async #suffer(fault: Fault, job: Job): Promise<unknown> {
    const { id } = job.event;
    const query = async (text: string): Promise<unknown> => await this.library.query(job.database!.tx, text);
    switch (fault) {
      case "throw":
        throw new Error(`${id} is bad`);
      case "reject":
        throw new RejectDelivery(`${id} is rejected`);
      case "retryAtOnce":
        throw new RetryDelivery(`${id} is early`, { delayMs: 0 });
      case "postponeForAnHour":
        throw new PostponeDelivery({ delayMs: HOUR_MS });
      case "postponeForASecond":
        throw new PostponeDelivery({ delayMs: 1_000 });
      case "postponeWholeBatch":
        throw new PostponeDelivery({ delayMs: HOUR_MS, wholeBatch: true });
      case "beSlow":
        return sleep(300);
      case "hang":
        return this.hang();
      case "hangWatchingSignal":
        job.delivery!.signal.addEventListener("abort", () => this.write({ kind: "abort" }));
        return this.hang();
      case "hangInSql":
        this.write({ kind: "hang" });
        return query("select pg_sleep(3600)::text");
      case "runBadSql":
        return query("select 1 / 0");
      case "catchSqlError":
        return query("select 1 / 0").catch(() => {});
      case "commit":
        return query("commit");
      case "commitAndThrow":
        await query("commit");
        return this.#suffer("throw", job);
      case "rollBack":
        return query("rollback");
      case "queryPool":
        return this.library.query(this.library.client, "select 1");
      case "queryFullPool":
      case "lockAndQueryFullPool":
        await sleep(1_000);
        if (fault === "lockAndQueryFullPool")
          await query(
            `insert into counter values ('${job.event.source}') on conflict (source) do update set source = counter.source`,
          );
        return this.#suffer("queryPool", job);
      case "writeLater":
        return void this.#writeLater(job);
      case "hangAndWriteLater":
        void this.#writeLater(job);
        return this.#suffer("hang", job);
      case "prepareAndThrow":
      case "prepareAndHang": {
        const insert = this.library.prepareInsert(job.database!.tx);
        void this.#writeLater(job, [() => insert({ source: job.event.source, id })]);
        return this.#suffer(fault === "prepareAndThrow" ? "throw" : "hang", job);
      }
      case "returnUnrunQuery":
        throw new Error("Only the handler 'one' can return a query.");
    }
  }

  async #writeLater(job: Job, writes = writesOf(job, this.library)): Promise<void> {
    await this.#hangs.promise;
    for (const write of writes)
      try {
        await write();
      } catch {
        this.write({ kind: "refusedWrite" });
      }
  }
}

function writesOf(
  { event: { source, id }, database }: Job,
  library: InboxLibrary,
): (() => PromiseLike<unknown>)[] {
  return [
    () => library.prepareInsert(database!.tx)({ source, id }),
    () => database!.record({ source, type: "worked" }),
  ];
}
