import { timestampMs } from "@bufbuild/protobuf/wkt";
import { expect, vi } from "vitest";

import { partitionForKey } from "#core/partition-key.ts";
import { type Consumer } from "#gen/weir/admin/v1/consumer_pb.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";

import { type Run } from "../../support/cli/command.ts";
import { runCli } from "../../support/cli/status.ts";
import { createClients } from "../../support/server/clients.ts";
import { sketch, toMessage } from "../../support/server/events.ts";
import { sql } from "../../support/server/poison.ts";
import { type Weir } from "../../support/weir.ts";

export const patiently = { timeout: 90_000, interval: 250 };
/** For polls of the status or the audit, which are expensive. */
export const slowly = { timeout: 90_000, interval: 1_000 };

/** An event that Weir has acknowledged. */
export interface Acknowledged {
  readonly id: string;
  readonly partition: number;
  readonly offset: number;
  readonly acceptTime: number;
  readonly stage: Stage;
}

/** A loss period, as `weir audit --json` prints it. */
export interface Loss {
  readonly startTime: string | null;
  readonly endTime: string | null;
  readonly acknowledgeTime: string | null;
  readonly summary: string;
  readonly lostOffsets: readonly Record<"partition" | "from" | "to" | "count", number>[];
}

const KEYS = Array.from({ length: 50 }, (_, index) => `key-${index}`);

/** What producers and an operator do with a Weir. */
export interface Operations {
  readonly cli: (...args: string[]) => Promise<Run>;
  /** Runs a command of `weir consumers` on the group, and returns its output. It must succeed. */
  readonly group: (command: string, ...args: string[]) => Promise<string>;
  readonly storedIds: () => Promise<ReadonlySet<string>>;
  /** Publishes events one at a time to a partition, and retries as a producer does. */
  readonly publish: (count: number, partition?: number, waitFor?: Stage) => Promise<Acknowledged[]>;
  readonly untilStored: (events: readonly Acknowledged[]) => Promise<void>;
  /** The periods that `weir audit` lists. */
  readonly losses: () => Promise<readonly Loss[]>;
  /** The group as `weir consumers show` reports it. */
  readonly show: () => Promise<Consumer>;
}

/** Operates a Weir whose events topic has three partitions. */
export function operate(weir: Weir): Operations {
  const cli = (...args: string[]) => runCli(weir, ...args);
  const clients = async () => createClients(weir.baseUrl, await weir.token());
  const group = async (command: string, ...args: string[]) => {
    const run = await cli("consumers", command, weir.group, ...args);
    expect(run, `${run.stdout}${run.stderr}`).toMatchObject({ code: 0 });
    return run.stdout;
  };
  const storedIds = async () =>
    new Set((await sql<{ id: string }>(weir, "select id from events.event")).map(({ id }) => id));
  return {
    cli,
    group,
    storedIds,

    async publish(count: number, partition = 0, waitFor: Stage = Stage.ACCEPTED): Promise<Acknowledged[]> {
      const { ingest } = await clients();
      const partitionkey = KEYS.find((key) => partitionForKey(Buffer.from(key), 3) === partition);
      const acknowledged: Acknowledged[] = [];
      for (let index = 0; index < count; index += 1) {
        const event = toMessage(sketch({ partitionkey }));
        const { receipt } = await vi.waitFor(() => ingest.createEvent({ event, waitFor }), patiently);
        const { position, acceptTime, stage } = receipt!;
        const offset = Number(position!.offset);
        acknowledged.push({ id: event.id, partition, offset, acceptTime: timestampMs(acceptTime!), stage });
      }
      return acknowledged;
    },

    async untilStored(events: readonly Acknowledged[]): Promise<void> {
      const missing = async () => {
        const stored = await storedIds();
        return events.filter(({ id }) => !stored.has(id));
      };
      await expect.poll(missing, patiently).toEqual([]);
    },

    async losses(): Promise<readonly Loss[]> {
      const { stdout, stderr } = await cli("audit", "--json");
      if (stdout === "") throw new Error(stderr);
      return (JSON.parse(stdout) as { lossPeriods: Loss[] }).lossPeriods;
    },

    show: async () =>
      (await (await clients()).consumers.getConsumer({ name: `consumers/${weir.group}` })).consumer!,
  };
}

/** Whether an event was accepted in a loss period. */
export function covers({ startTime, endTime }: Loss, { acceptTime }: Acknowledged): boolean {
  return (startTime === null || Date.parse(startTime) <= acceptTime) && acceptTime <= Date.parse(endTime!);
}
