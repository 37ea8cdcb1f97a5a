/** @module-tag both-logs */
import { Code } from "@connectrpc/connect";
import pg from "pg";
import { beforeAll, describe, expect, test } from "vitest";

import { encodeDeadLetter } from "#core/dead-letters/dead-letter.ts";
import { timestampFrom } from "#core/encoding/timestamp.ts";
import { RedriveState, ReplayAction, ReplayOutcome } from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { type RecordHeader } from "#event-log/log.ts";

import { createWeirAdminClient } from "../../../sdk/admin.ts";
import { readLog } from "../../support/event-log.ts";
import { rejectionOf } from "../../support/server/clients.ts";
import { POISON, publish, publishPoison, sql, usePoisoned } from "../../support/server/poison.ts";

const soon = { timeout: 30_000, interval: 50 };
const bytes = (text: string): Buffer => Buffer.from(text);

// One test has six calls wait in the database at once.
const suite = usePoisoned(() => ({ env: { WEIR_ADMIN_DATABASE_POOL: "8" } }));

beforeAll(() => publishPoison(suite), 90_000);

/** Takes a lock in a transaction of its own. */
async function lock(statement: string) {
  const client = new pg.Client({ connectionString: suite.weir.databaseUrl });
  await client.connect();
  await client.query(`begin; ${statement}`);
  const waiting = "select from pg_locks where not granted and pg_backend_pid() = any(pg_blocking_pids(pid))";
  return {
    untilAwaited: () => expect.poll(async () => (await client.query(waiting)).rowCount, soon).toBeTruthy(),
    release: () => client.query("rollback"),
    [Symbol.asyncDispose]: () => client.end(),
  };
}

describe("a replay", () => {
  test("is a dry run by default, which publishes nothing", async () => {
    const end = await suite.logEnd();
    const all = await suite.clients.deadLetters.replayDeadLetters({});
    expect(all).toMatchObject({ published: 0, skipped: 0, stoppedAt: "", dryRun: true, truncated: false });
    // Oldest first.
    expect(all.plan.map(({ name }) => name)).toEqual([suite.nameOf(0), suite.nameOf(0, 1), suite.nameOf(1)]);
    expect(all.plan).toMatchObject(
      all.plan.map(() => ({ action: ReplayAction.REPLAY, attempt: 1, outcome: ReplayOutcome.UNSPECIFIED })),
    );
    const some = await suite.clients.deadLetters.replayDeadLetters({ limit: 1, dryRun: true });
    expect(some).toMatchObject({ plan: [{ name: suite.nameOf(0) }], scanned: 1n, truncated: true });
    const { nextPageToken: pageToken } = some;
    const next = await suite.clients.deadLetters.replayDeadLetters({ limit: 1, pageToken });
    expect(next.plan).toMatchObject([{ name: suite.nameOf(0, 1) }]);
    expect(await suite.logEnd()).toBe(end);
  });

  test("rejects names combined with a selection, and too many names", async () => {
    const rejection = await rejectionOf(
      suite.clients.deadLetters.replayDeadLetters({
        names: ["x", ...Array<string>(200).fill(suite.nameOf(0))],
        reason: "MALFORMED",
        limit: -1,
      }),
    );
    expect(rejection.code).toBe(Code.InvalidArgument);
    expect(rejection.violations.map(({ field }) => field).toSorted()).toEqual([
      "limit",
      "names",
      "names",
      "names[0]",
    ]);
  });

  test("by name is all or nothing, and reports every name that cannot be replayed", async () => {
    await suite.insertLetter({ offset: 7_000, topic: "other.topic" });
    await suite.insertLetter({ offset: 7_001, group: "other.group" });
    await suite.insertLetter({ offset: 7_002, attempt: 3 });
    await suite.insertLetter({ offset: 7_003 });
    // A dead letter at the indexed position that names a different topic.
    const forged = encodeDeadLetter({
      reason: "MALFORMED",
      detail: "",
      group: suite.group,
      position: { topic: "weir.other", partition: 0, offset: 7_004n },
      timestamp: 0,
      attempt: 0,
      key: null,
      headers: [],
      value: null,
      time: timestampFrom(1_700_000_000, 0),
    });
    const [at] = await publish(
      suite.weir,
      [{ key: bytes(`${suite.group}/${suite.weir.topic}/0/7004`), value: forged.value }],
      suite.weir.deadLetterTopic,
    );
    await suite.insertLetter({ offset: 7_004, letterOffset: at! });
    const names = [
      suite.nameOf(0),
      suite.nameOf(7_000, 0, "other.topic"),
      suite.nameOf(7_001, 0, suite.weir.topic, "other.group"),
      suite.nameOf(7_002),
      suite.nameOf(7_003),
      suite.nameOf(7_004),
      suite.nameOf(7_005),
      suite.nameOf(0),
    ];
    const end = await suite.logEnd();
    const { plan, skipped } = await suite.clients.deadLetters.replayDeadLetters({ names });
    expect(skipped).toBe(6);
    expect(new Map(plan.map(({ name, action }) => [name, action]))).toEqual(
      new Map([
        [names[0], ReplayAction.REPLAY],
        [names[1], ReplayAction.FOREIGN_TOPIC],
        [names[2], ReplayAction.FOREIGN_TOPIC],
        [names[3], ReplayAction.BUDGET_EXHAUSTED],
        [names[4], ReplayAction.UNDECODABLE],
        [names[5], ReplayAction.FOREIGN_TOPIC],
        [names[6], ReplayAction.NOT_FOUND],
      ]),
    );
    const rejection = await rejectionOf(
      suite.clients.deadLetters.replayDeadLetters({ names, dryRun: false }),
    );
    expect(rejection).toMatchObject({ code: Code.FailedPrecondition, reason: "REPLAY_SET_UNSATISFIABLE" });
    expect(rejection.violations.map(({ field }) => field).toSorted()).toEqual(names.slice(1, 7).toSorted());
    expect(await suite.logEnd()).toBe(end);
    // When selected by reason, they are skipped individually.
    const chosen = await suite.clients.deadLetters.replayDeadLetters({ reason: "MALFORMED" });
    expect(chosen.plan.map(({ action }) => action)).toEqual([
      ReplayAction.REPLAY,
      ReplayAction.FOREIGN_TOPIC,
      ReplayAction.BUDGET_EXHAUSTED,
      ReplayAction.UNDECODABLE,
      ReplayAction.FOREIGN_TOPIC,
    ]);
    await sql(suite.weir, 'delete from consumer.dead_letter where "offset" between 7000 and 7005');
  });

  test("of a record that keeps failing creates a new dead letter each time, up to the limit", async () => {
    await suite.untilListed(3);
    const sdk = createWeirAdminClient({ baseUrl: suite.weir.baseUrl, token: () => suite.weir.token() });
    for (const attempt of [1, 2, 3]) {
      const run = await sdk.deadLetters.replayDeadLetters({
        reason: "UNKNOWN_MODE",
        dryRun: false,
      });
      expect(run).toMatchObject({ published: 2, skipped: 0, stoppedAt: "", dryRun: false });
      expect(run.plan).toMatchObject(
        run.plan.map(() => ({ action: ReplayAction.REPLAY, attempt, outcome: ReplayOutcome.PUBLISHED })),
      );
      await suite.untilListed(3 + 2 * attempt);
      const { deadLetters } = await suite.clients.deadLetters.listDeadLetters({ pageSize: 2 });
      expect(deadLetters.map((letter) => [letter.attempt, letter.replays])).toEqual([
        [attempt, 0],
        [attempt, 0],
      ]);
    }
    const end = await suite.logEnd();
    const spent = await suite.clients.deadLetters.replayDeadLetters({
      reason: "UNKNOWN_MODE",
      dryRun: false,
    });
    expect(spent).toMatchObject({ published: 0, skipped: 2 });
    expect(spent.plan.map(({ action }) => action)).toEqual([
      ReplayAction.BUDGET_EXHAUSTED,
      ReplayAction.BUDGET_EXHAUSTED,
    ]);
    expect(await suite.logEnd()).toBe(end);

    const records = await readLog(suite.weir, suite.weir.topic);
    const last = records.filter(({ headers }) =>
      headers.some(([name, value]) => name === "weir-replay-attempt" && String(value) === "3"),
    );
    expect(last).toHaveLength(2);
    const original = last.find(({ key }) => String(key) === "/shop")!;
    expect(original.headers.slice(1, 4)).toEqual(POISON[0]!.headers);
    expect(original.headers.toSpliced(1, 3).map(([name, value]) => [name, String(value)])).toEqual([
      ["weir-accept-time", new Date(POISON[0]!.timestamp!).toISOString().replace(".000Z", "Z")],
      ["weir-replay-attempt", "3"],
      ["weir-replay-of", expect.stringContaining(`deadLetters/${suite.group}:${suite.weir.topic}:`)],
      ["weir-age-from", expect.any(String)],
    ]);
    expect(original.value).toEqual(POISON[0]!.value);
    expect(original.timestamp).toBe(POISON[0]!.timestamp);
    // A replayed dead letter is marked, and can still be replayed by name up to the limit.
    const { deadLetter } = await suite.clients.deadLetters.getDeadLetter({ name: suite.nameOf(0) });
    expect(deadLetter!.replays).toBe(1);
    expect(deadLetter!.replayTime).toBeDefined();
    const { replayed, total } = await suite.clients.deadLetters.getDeadLetterDepth({});
    expect({ replayed, total }).toEqual({ replayed: 6n, total: 9n });
    const { plan } = await suite.clients.deadLetters.replayDeadLetters({ names: [suite.nameOf(0)] });
    expect(plan).toMatchObject([{ action: ReplayAction.REPLAY, attempt: 2 }]);
  }, 60_000);

  test(
    "by six concurrent calls and a redrive publishes each dead letter once",
    { tags: "slow", timeout: 60_000 },
    async () => {
      const before = Number((await suite.clients.deadLetters.getDeadLetterDepth({})).total);
      const headers: RecordHeader[] = [["content-type", bytes("application/cloudevents+json")]];
      await publish(
        suite.weir,
        Array.from({ length: 40 }, (_, n) => ({ key: bytes(`/${n}`), value: bytes(`{${n}`), headers })),
      );
      await suite.untilListed(before + 40);
      const { plan } = await suite.clients.deadLetters.replayDeadLetters({
        filter: "partition = 0",
        reason: "MALFORMED",
      });
      expect(plan).toHaveLength(40);
      // Exclude the new dead letters that the replays create, some of them before the redrive starts.
      const filter = `partition = 0 AND offset <= ${Math.max(...plan.map(({ name }) => Number(name.split(":").at(-1))))}`;
      const run = () =>
        suite.clients.deadLetters.replayDeadLetters({ names: plan.map(({ name }) => name), dryRun: false });
      // A call that arrives after a replay asks for another, so none may publish until all have their plan.
      await using rowLocks = await lock("select from consumer.dead_letter for update");
      const started = Promise.all([
        suite.clients.deadLetters.startRedrive({ filter, reason: "MALFORMED", dryRun: false }),
        ...Array.from({ length: 6 }, run),
      ]);
      const waiting = `select from pg_stat_activity
      where datname = current_database() and wait_event_type = 'Lock' and query like '%) as locked%'`;
      await expect.poll(() => sql(suite.weir, waiting), soon).toHaveLength(7);
      await rowLocks.release();
      const [redrive, ...runs] = await started;
      await expect
        .poll(
          async () =>
            (await suite.clients.deadLetters.getRedrive({ name: redrive.redrive!.name })).redrive!.state,
          soon,
        )
        .toBe(RedriveState.COMPLETED);
      await suite.untilListed(before + 80);
      const records = await readLog(suite.weir, suite.weir.topic);
      const names = new Set(plan.map(({ name }) => name));
      const replays = records.flatMap(({ headers: all }) =>
        all.filter(([name, value]) => name === "weir-replay-of" && names.has(Buffer.from(value!).toString())),
      );
      expect(replays).toHaveLength(40);
      const outcomes = runs.flatMap((each) => each.plan.map(({ outcome }) => outcome));
      const expected: ReplayOutcome[] = [ReplayOutcome.PUBLISHED, ReplayOutcome.SUPERSEDED];
      expect(outcomes.every((outcome) => expected.includes(outcome))).toBe(true);
      const rows = await sql<{ replays: number }>(
        suite.weir,
        `select replays from consumer.dead_letter where 'deadLetters/' || group_id || ':' || topic || ':' || partition || ':' || "offset" = any($1)`,
        [[...names]],
      );
      expect(rows.map(({ replays: times }) => times)).toEqual(Array(40).fill(1));
    },
  );

  test("by name leaves out what a redrive published while the call waited to be planned", async () => {
    const before = Number((await suite.clients.deadLetters.getDeadLetterDepth({})).total);
    const [offset] = await publish(suite.weir, [{ value: bytes("no event") }]);
    await suite.untilListed(before + 1);
    const name = suite.nameOf(offset!);
    const row = `consumer.dead_letter where partition = 0 and "offset" = ${offset}`;

    // The redrive's transaction begins before the call arrives, and commits before the call reads the row.
    await using rowLock = await lock(`select from ${row} for update`);
    await suite.clients.deadLetters.startRedrive({
      filter: `partition = 0 AND offset = ${offset}`,
      dryRun: false,
    });
    await rowLock.untilAwaited();
    await using auditLock = await lock("lock table admin.audit_entry");
    const call = suite.clients.deadLetters.replayDeadLetters({ names: [name], dryRun: false });
    await auditLock.untilAwaited();
    await rowLock.release();
    await expect.poll(() => sql(suite.weir, `select replays from ${row}`), soon).toEqual([{ replays: 1 }]);
    await auditLock.release();
    expect(await call).toMatchObject({ published: 0, plan: [{ outcome: ReplayOutcome.SUPERSEDED }] });

    // A call that arrives afterwards asks for a second replay.
    const later = await suite.clients.deadLetters.replayDeadLetters({ names: [name], dryRun: false });
    expect(later.plan).toMatchObject([{ attempt: 2, outcome: ReplayOutcome.PUBLISHED }]);
    await suite.untilListed(before + 3);
  }, 60_000);

  test("after a fix stores the rejected events once, in order per key", async () => {
    await sql(
      suite.weir,
      `create function break() returns trigger language plpgsql as $$ begin
         if new.type = 'com.example.unlucky' then raise exception 'not yet' using errcode = '22023'; end if; return new; end $$;
       create trigger broken before insert on events.event for each row execute function break()`,
    );
    const before = Number((await suite.clients.deadLetters.getDeadLetterDepth({})).total);
    const events = Array.from({ length: 5 }, (_, n) => ({
      id: `unlucky-${n}`,
      source: "/unlucky",
      specVersion: "1.0",
      type: "com.example.unlucky",
      attributes: {
        time: {
          attr: { case: "ceTimestamp" as const, value: { seconds: BigInt(Math.floor(Date.now() / 1000)) } },
        },
      },
      data: { case: "textData" as const, value: `${n}` },
    }));
    await suite.clients.ingest.batchCreateEvents({ events });
    await suite.untilListed(before + 5);
    const { deadLetters } = await suite.clients.deadLetters.listDeadLetters({ reason: "UNPERSISTABLE" });
    expect(deadLetters.map(({ event }) => event).toSorted()).toEqual(
      events.map(({ id }) => `events/%2Funlucky:${id}`),
    );
    await sql(suite.weir, "drop trigger broken on events.event");
    const run = await suite.clients.deadLetters.replayDeadLetters({ reason: "UNPERSISTABLE", dryRun: false });
    expect(run).toMatchObject({ published: 5, stoppedAt: "", truncated: false });
    const offsets = run.plan.map(({ position }) => position!.offset);
    expect(offsets).toEqual(offsets.toSorted((a, b) => Number(a - b)));
    for (const { id } of events) {
      await expect
        .poll(
          () =>
            suite.clients.search.getEvent({ name: `events/%2Funlucky:${id}` }).then(
              () => true,
              () => false,
            ),
          soon,
        )
        .toBe(true);
    }
    const rows = await sql<{ id: string }>(
      suite.weir,
      "select id from events.event where source = '/unlucky' order by partition, \"offset\"",
    );
    expect(rows.map(({ id }) => id)).toEqual(events.map(({ id }) => id));
    // All have been replayed.
    expect(await suite.clients.deadLetters.replayDeadLetters({ reason: "UNPERSISTABLE" })).toMatchObject({
      plan: [],
    });
  }, 60_000);
});
