/** @module-tag both-logs */
import { Code } from "@connectrpc/connect";
import { describe, expect, test } from "vitest";

import { DeadLetterState } from "#gen/weir/admin/v1/dead_letter_pb.ts";

import { createClients, rejectionOf } from "../../support/server/clients.ts";
import { publish, publishRejected, sql, usePoisoned } from "../../support/server/poison.ts";

const suite = usePoisoned(() => ({ serve: true }));
const soon = { timeout: 30_000 };
const api = () => suite.clients.deadLetters;
const list = async (filter: string, unresolved = false) =>
  (await api().listDeadLetters({ filter, unresolved, pageSize: 200 })).deadLetters;

/** Publishes events that have one invalid attribute, and returns the names of their dead letters. */
async function poison(
  source: string,
  ids: readonly string[],
  headers: [string, Buffer][] = [],
): Promise<string[]> {
  const offsets = await publish(
    suite.weir,
    ids.map((id) => ({
      value: Buffer.from(JSON.stringify({ specversion: "1.0", id, source, type: "t", tenantId: "x" })),
      headers: [["content-type", Buffer.from("application/cloudevents+json")], ...headers],
    })),
  );
  await expect
    .poll(async () => (await list(`offset = ${offsets.at(-1)} AND partition = 0`)).length, soon)
    .toBe(1);
  return offsets.map((offset) => suite.nameOf(offset));
}

/** Replays a dead letter whose record fails again, and returns the name of the new one. */
async function replayAndFail(name: string): Promise<string> {
  const { plan } = await api().replayDeadLetters({ names: [name], dryRun: false });
  const { partition, offset } = plan[0]!.position!;
  const filter = `offset = ${offset} AND partition = ${partition}`;
  await expect.poll(async () => (await list(filter)).length, soon).toBe(1);
  return suite.nameOf(offset);
}

const unresolvedOf = async (source: string) =>
  (await list(`source = ${source}`, true)).map(({ name }) => name);

describe("an event with one invalid attribute", () => {
  test("is found by its attributes, in the list and by name", async () => {
    const [name] = await poison("/poison", ["p1"]);
    expect(await list("source = /poison AND id = p1 AND type = t")).toMatchObject([
      { name, event: "events/%2Fpoison:p1", source: "/poison", id: "p1", state: DeadLetterState.UNRESOLVED },
    ]);
    const { stations } = await suite.clients.search.getEventJourney({ name: "events/%2Fpoison:p1" });
    expect(stations.map(({ station }) => station)).toMatchObject([
      { case: "accepted" },
      { case: "deadLettered", value: { deadLetter: name, reason: "INVALID_ATTRIBUTES" } },
    ]);
  });

  test("is found by an id that is longer than the index keeps", async () => {
    const id = "x".repeat(600);
    await poison("/long", [id]);
    const { stations } = await suite.clients.search.getEventJourney({ name: `events/%2Flong:${id}` });
    expect(stations.at(-1)?.station.case).toBe("deadLettered");
  });
});

describe("a record that keeps failing", () => {
  test("has one unresolved dead letter, whichever of its dead letters is replayed", async () => {
    const [first] = await poison("/again", ["a"]);
    const { unresolved } = await api().getDeadLetterDepth({});
    const second = await replayAndFail(first!);
    const third = await replayAndFail(second);
    expect(await unresolvedOf("/again")).toEqual([third]);
    const fourth = await replayAndFail(first!);
    expect(await unresolvedOf("/again")).toEqual([fourth]);
    expect((await api().getDeadLetter({ name: third })).deadLetter?.state).toBe(DeadLetterState.SUPERSEDED);
    expect((await api().getDeadLetterDepth({})).unresolved).toBe(unresolved);
    const { stations } = await suite.clients.search.getEventJourney({ name: "events/%2Fagain:a" });
    expect(stations.filter(({ station }) => station.case === "deadLettered")).toHaveLength(4);
  });

  test("has one unresolved dead letter after a replay that was published twice and never recorded", async () => {
    const [first] = await poison("/crash", ["a"]);
    const names = await poison("/crash", ["a", "a"], [["weir-replay-of", Buffer.from(first!)]]);
    expect(await unresolvedOf("/crash")).toEqual([names[1]]);
  });

  test("does not resolve a different record that its header names", async () => {
    const [first] = await poison("/innocent", ["a"]);
    await poison("/other", ["a"], [["weir-replay-of", Buffer.from(first!)]]);
    expect(await unresolvedOf("/innocent")).toEqual([first]);
  });

  test("is resolved when a replay of an earlier dead letter is stored", async () => {
    const repair = await publishRejected(suite.weir, 1);
    await expect.poll(() => unresolvedOf("/one"), soon).toHaveLength(1);
    const [first] = await unresolvedOf("/one");
    await replayAndFail(first!);
    await repair();
    await api().replayDeadLetters({ names: [first!], dryRun: false });
    await suite.clients.search.waitForEvent({ name: "events/%2Fone:0" });
    expect(await unresolvedOf("/one")).toEqual([]);
  });
});

describe("resolving", () => {
  test("is a dry run by default, and then covers only what the dry run saw", async () => {
    await poison("/bulk", ["a", "b"]);
    const before = await api().getDeadLetterDepth({});
    const plan = await api().resolveDeadLetters({ filter: "source = /bulk" });
    expect(plan).toMatchObject({ resolved: 2n, dryRun: true, sample: [{ id: "a" }, { id: "b" }] });
    expect(await unresolvedOf("/bulk")).toHaveLength(2);
    const late = await poison("/bulk", ["late"]);
    const request = {
      filter: "source = /bulk",
      snapshotTime: plan.snapshotTime!,
      note: "test data",
      dryRun: false,
    };
    expect(await api().resolveDeadLetters(request)).toMatchObject({ resolved: 2n, nextPageToken: "" });
    expect(await unresolvedOf("/bulk")).toEqual(late);
    expect(await api().getDeadLetterDepth({})).toMatchObject({
      total: before.total + 1n,
      replayed: before.replayed,
      unresolved: before.unresolved! - 1n,
    });
    const [entry] = (await suite.clients.audit.listAuditEntries({ pageSize: 1 })).auditEntries;
    expect(entry).toMatchObject({ dryRun: false, result: "OK", detail: { outcome: { resolved: 2 } } });
    expect(await list("source = /bulk AND id = a")).toMatchObject([
      { state: DeadLetterState.DISMISSED, dismissal: { principal: entry!.principal, note: "test data" } },
    ]);
  });

  test("is idempotent, and leaves a dead letter out of selections but replayable by name", async () => {
    const names = await poison("/once", ["a"]);
    expect((await api().resolveDeadLetters({ names, dryRun: false })).resolved).toBe(1n);
    expect((await api().resolveDeadLetters({ names, dryRun: false })).resolved).toBe(0n);
    expect((await api().replayDeadLetters({ filter: "source = /once" })).plan).toEqual([]);
    expect((await api().startRedrive({ filter: "source = /once" })).redrive?.counts?.replayed).toBe(0n);
    const again = await replayAndFail(names[0]!);
    expect(await unresolvedOf("/once")).toEqual([again]);
  });

  test("by name is all or nothing", async () => {
    const [name] = await poison("/partly", ["a"]);
    const missing = suite.nameOf(99_999);
    expect(
      await rejectionOf(api().resolveDeadLetters({ names: [name!, missing], dryRun: false })),
    ).toMatchObject({
      code: Code.NotFound,
      violations: [{ field: missing }],
    });
    expect(await unresolvedOf("/partly")).toEqual([name]);
  });

  test("covers more dead letters than one transaction does", async () => {
    await sql(
      suite.weir,
      `insert into consumer.dead_letter (time, record_time, "offset", partition, attempt, group_id, topic, letter_topic, reason, detail)
       select now(), now(), 1000000 + n, 0, 0, $1, $2, 'none', 'TOO_LARGE', '' from generate_series(1, 4500) as n`,
      [suite.group, suite.weir.topic],
    );
    let [pageToken, resolved] = ["", 0n];
    do {
      const page = await api().resolveDeadLetters({ reason: "TOO_LARGE", pageToken, dryRun: false });
      [pageToken, resolved] = [page.nextPageToken, resolved + page.resolved];
    } while (pageToken !== "");
    expect(resolved).toBe(4_500n);
    expect((await api().listDeadLetters({ reason: "TOO_LARGE", unresolved: true })).deadLetters).toEqual([]);
  });

  test.each([
    ["an empty request", {}, "names"],
    ["a blank filter", { filter: " " }, "names"],
    ["names with a selection", { names: ["deadLetters/g:t:0:0"], all: true }, "names"],
    ["a long note", { all: true, note: "é".repeat(513) }, "note"],
    ["a note with NUL", { all: true, note: "\0" }, "note"],
    ["an invalid snapshot time", { all: true, snapshotTime: { nanos: -1 } }, "snapshot_time"],
  ])("rejects %s", async (_, request, field) => {
    expect(await rejectionOf(api().resolveDeadLetters({ ...request, dryRun: false }))).toMatchObject({
      code: Code.InvalidArgument,
      violations: [{ field }],
    });
  });

  test("needs admin.write", async () => {
    const reader = createClients(suite.weir.baseUrl, await suite.weir.token({ scope: "admin.read" }));
    expect((await rejectionOf(reader.deadLetters.resolveDeadLetters({ all: true }))).code).toBe(
      Code.PermissionDenied,
    );
  });
});
