import { tmpdir } from "node:os";
import pg from "pg";
import { afterAll, beforeAll, expect, test } from "vitest";

import { createWeirAdminClient } from "../../sdk/admin.ts";
import { cloudEvent, createWeirClient, weirErrorOf } from "../../sdk/index.ts";
import { untilConsuming } from "../support/sdk/running-consumer.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { type Run, runWithEnv, startCommand } from "../support/cli/command.ts";

const soon = { timeout: 30_000, interval: 100 };

interface Report {
  readonly unaccounted: number;
  readonly partitions: readonly Readonly<Record<string, unknown>>[];
}

interface AuditSuite {
  readonly weir: Weir;
  readonly audit: (...args: readonly string[]) => Promise<Run>;
  readonly auditJson: () => Promise<Report & { readonly code: number | null }>;
}

/** The sum of a count over all partitions. */
const sum = ({ partitions }: Report, name: string): number =>
  partitions.reduce((total, each) => total + Number(each[name]), 0);

/**
 * Declares the tests of `weir audit` that hold on either log. They end with the consumer group stopped. `writeForeign`
 * writes two records that are not events, and returns how many offsets without a record it used too.
 */
export function describeAudit(writeForeign: (weir: Weir, partition: number) => Promise<number>): AuditSuite {
  let weir: Weir;
  let db: pg.Client;
  let env: Record<string, string>;
  beforeAll(async () => {
    // The maintain role would restore the rows that these tests delete.
    weir = await startWeir({ workers: true, env: { WEIR_WORKER_ROLES: "persist" } });
    await untilConsuming(weir);
    env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token({ scope: "admin.read" }) };
    db = new pg.Client({ connectionString: weir.databaseUrl });
    await db.connect();
  });
  afterAll(async () => {
    await db.end();
    await weir[Symbol.asyncDispose]();
  });

  const audit: AuditSuite["audit"] = (...args) => runWithEnv(env, ["audit", ...args]);

  async function auditJson(): Promise<Report & { readonly code: number | null }> {
    const { code, stdout } = await audit("--json");
    return { code, ...(JSON.parse(stdout) as Report) };
  }

  test("an empty log is accounted for, and has no high-water mark", async () => {
    const { code, stdout } = await audit();
    expect(stdout).toContain("Every offset is accounted for.");
    expect(code).toBe(0);
    const report = await auditJson();
    expect(
      report.partitions.map(({ partition, highWater, logEnd }) => ({ partition, highWater, logEnd })),
    ).toEqual([0, 1, 2].map((partition) => ({ partition, highWater: null, logEnd: 0 })));
  });

  test("a failure to write the report exits with 3, not with the code for unaccounted offsets", async () => {
    const readOnlyOutput = { cwd: tmpdir(), env, shell: 'exec "$@" 1< /dev/null' };
    expect(await startCommand(["audit"], readOnlyOutput).ended).toMatchObject({
      code: 3,
      stderr: expect.stringContaining("Cannot write to standard output: EBADF") as string,
    });
  });

  test("every offset is a stored event, duplicate, dead letter or skip; any other is reported with exit code 1", async () => {
    const client = createWeirClient({ baseUrl: weir.baseUrl, token: () => weir.token() });
    const events = Array.from({ length: 60 }, (_, index) =>
      cloudEvent({ id: String(index), source: `/audit/${index % 7}`, type: "t", time: new Date() }),
    );
    const repeats = events.slice(0, 10);
    const yesterday = new Date(Date.now() - 86_400_000);
    const conflict = cloudEvent({
      id: "0",
      source: "/audit/0",
      type: "t",
      time: yesterday,
      data: "other",
    });
    const began = Date.now();
    await client.ingest.batchCreateEvents({ events: [...events, ...repeats, conflict] });
    const changed = cloudEvent({
      id: "0",
      source: "/audit/0",
      type: "t",
      time: yesterday,
      data: "x",
    });
    await client.ingest.createEvent({ event: changed });
    const skipped = await writeForeign(weir, 1);
    const total = 60 + 10 + 2 + 2 + skipped;

    const ended = (report: Report): number => sum(report, "logEnd");
    await expect.poll(async () => ended(await auditJson()), soon).toBe(total);
    await expect.poll(async () => sum(await auditJson(), "highWater"), soon).toBe(total);
    const report = await auditJson();
    expect(report).toMatchObject({ code: 0, unaccounted: 0 });
    const counts = ["stored", "duplicates", "deadLetters", "skipped"].map((name) => sum(report, name));
    expect(counts).toEqual([61, 10, 3, skipped]);
    const [oldest] = report.partitions
      .flatMap(({ startTime }) => (startTime as string | null) ?? [])
      .toSorted();
    expect(Date.parse(oldest!)).toBeGreaterThanOrEqual(began);
    expect(Date.parse(oldest!)).toBeLessThanOrEqual(Date.now());
    expect((await audit()).stdout).toContain(
      `the records in the log, of which the oldest is from ${oldest}.`,
    );

    // Delete the rows for three kinds of offsets.
    const { rows } = await db.query<{ partition: number; offset: number }>(
      `delete from events.event where id in ('3', '10', '17') returning partition, "offset"::int as offset`,
    );
    await db.query("delete from consumer.skip");
    await db.query("delete from consumer.dead_letter");
    const faulty = await auditJson();
    const unaccounted = 3 + skipped + 2;
    expect(faulty).toMatchObject({ code: 1, unaccounted });
    const missing = faulty.partitions.flatMap(({ partition, unaccountedRanges }) =>
      (unaccountedRanges as { from: number; to: number }[]).flatMap(({ from, to }) =>
        Array.from({ length: to - from }, (_, index) => ({ partition, offset: from + index })),
      ),
    );
    expect(missing).toEqual(expect.arrayContaining(rows));
    expect(missing).toHaveLength(unaccounted);
    const { stdout, code } = await audit();
    expect(stdout).toContain(`${unaccounted} offsets are unaccounted for`);
    expect(stdout).toMatch(/^partition 1: offsets \d+ to \d+ are unaccounted for$/m);
    expect(code).toBe(1);
  });

  test("reports a skip that overlaps stored records, with exit code 1", async () => {
    const { partitions } = await auditJson();
    const { partition, unaccounted } = partitions[0]!;
    await db.query("update consumer.checkpoint set next_offset = high_water");
    const { rows } = await db.query<{ offset: number }>(
      `select "offset"::int as offset from events.event where partition = $1 order by 1 limit 1`,
      [partition],
    );
    const { offset } = rows[0]!;
    await db.query(
      `insert into consumer.skip (group_id, topic, partition, from_offset, to_offset, kind)
     select group_id, topic, partition, $2::bigint, $2 + 1, 'ELSEWHERE' from consumer.checkpoint where partition = $1`,
      [partition, offset],
    );
    const report = await auditJson();
    expect(report.code).toBe(1);
    expect(report.partitions[0]).toMatchObject({
      contradicted: 1,
      contradictedRanges: [{ from: offset, to: offset + 1 }],
      unaccounted,
    });
    const { stdout } = await audit();
    expect(stdout).toContain(
      `partition 0: offsets ${offset} to ${offset} are recorded both as skipped and as processed`,
    );
    await db.query("delete from consumer.skip where partition = $1 and from_offset = $2", [
      partition,
      offset,
    ]);
  });

  test("detects a NO_RECORD skip at an offset that has a record", async () => {
    const before = (await auditJson()).partitions[0]!;
    const { rows } = await db.query<{ offset: number }>(
      `delete from events.event where partition = 0 and "offset" = (select max("offset") from events.event where partition = 0)
     returning "offset"::int as offset`,
    );
    const { offset } = rows[0]!;
    await db.query(
      `insert into consumer.skip (group_id, topic, partition, from_offset, to_offset, kind)
     select group_id, topic, partition, $1::bigint, $1 + 1, 'NO_RECORD' from consumer.checkpoint where partition = 0`,
      [offset],
    );
    const { code, partitions } = await auditJson();
    expect(code).toBe(1);
    expect(partitions[0]).toMatchObject({
      unaccounted: Number(before["unaccounted"]) + 1,
      unchecked: 0,
      contradicted: 0,
    });
    expect(partitions[0]!["unaccountedRanges"]).toContainEqual({ from: offset, to: offset + 1 });
  });

  test("does not audit a recreated log", async () => {
    // In two steps, because going from one id straight to another means that the group has switched to a new log.
    await db.query("update consumer.checkpoint set log_id = null where partition = 0");
    await db.query("update consumer.checkpoint set log_id = 'another' where partition = 0");
    const { stdout, code } = await audit();
    expect(stdout).toMatch(/^partition 0: not audited: this is not the log that the group read/m);
    expect(code).toBe(1);
    const { partitions } = await auditJson();
    expect(partitions[0]).toMatchObject({ highWater: null, anotherLog: true, unaccounted: 0 });
    await db.query("update consumer.checkpoint set log_id = null where partition = 0");
  });

  test("merges a gap across audit steps, and reports a high-water mark beyond the log end", async () => {
    await db.query(
      "update consumer.checkpoint set next_offset = next_offset + 100000, high_water = high_water + 100000 where partition = 1",
    );
    await db.query("delete from events.event where partition = 1");
    await db.query("delete from events.duplicate where partition = 1");
    const { partitions } = await auditJson();
    const { logStart, logEnd, highWater, unaccounted, unaccountedRanges } = partitions[1]!;
    // Offsets beyond the log end do not count.
    expect(unaccountedRanges).toEqual([{ from: logStart, to: logEnd }]);
    expect(unaccounted).toBe(logEnd);
    const { stdout } = await audit();
    expect(stdout).toContain(
      `partition 1: the log ends at ${String(logEnd)}, but the group has processed up to ${String(highWater)}`,
    );
  });

  test("the audit needs its scope, and exits with 3 if it cannot finish", async () => {
    const token = await weir.token({ scope: "events.read" });
    const admin = createWeirAdminClient({ baseUrl: weir.baseUrl, token });
    const report = admin.accounting.auditLog({})[Symbol.asyncIterator]();
    await expect(report.next().catch(weirErrorOf)).resolves.toMatchObject({ reason: "SCOPE_MISSING" });
    const { code, stderr, stdout } = await audit("--token", token);
    expect([code, stdout]).toEqual([3, ""]);
    expect(stderr).toContain("lacks the scope admin.read");
    expect((await audit("--timeout", "soon")).code).toBe(2);
  });

  test("reports a partition without a checkpoint as not audited, with exit code 1", async () => {
    // A running worker would repair the checkpoints that this test and later ones change.
    const admin = createWeirAdminClient({ baseUrl: weir.baseUrl, token: await weir.token() });
    await admin.consumers.stopConsumer({
      name: `consumers/${weir.group}`,
      wait: { seconds: 20n },
    });
    await db.query("delete from consumer.checkpoint where partition = 0");
    const { code, stdout } = await audit();
    expect(stdout).toMatch(/^partition 0: not audited: the group has no checkpoint/m);
    expect(stdout).not.toContain("Every offset is accounted for.");
    expect(code).toBe(1);
  });

  return {
    get weir() {
      return weir;
    },
    audit,
    auditJson,
  };
}
