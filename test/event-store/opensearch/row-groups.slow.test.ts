import pg from "pg";
import { expect, test, vi } from "vitest";

import { Aggregation } from "#core/aggregate/aggregation.ts";
import { MAX_ELEMENTS } from "#core/aggregate/columns.ts";
import { toErased } from "#core/erasures/erased.ts";
import { type StoredEvent } from "#core/event.ts";
import { createEvaluator } from "#core/filter/evaluate.ts";
import { examine } from "#core/filter/examine.ts";
import { totalsOfAll } from "#core/testing/aggregation.ts";
import { acknowledgeIndexLosses, discardGroups, readGroupProgress } from "#event-store/index.ts";
import { markStale } from "#event-store/opensearch/groups/stale-times.ts";
import { updateGroups } from "#event-store/opensearch/groups/upkeep.ts";
import { createOpenSearchMaintenance } from "#event-store/opensearch/index.ts";
import { recordExistingIndices } from "#event-store/opensearch/indices.ts";
import { transaction } from "#postgres/db/tx.ts";
import { findOlderProcesses, MINIMUM } from "#postgres/db/version-gate.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import {
  at,
  awkwardEvents,
  DAY_MS,
  NOW,
  QUESTIONS,
  queryOf,
  resultOf,
} from "../../support/event-store/statistics-cases.ts";
import { silentLogger } from "../../support/logger.ts";
import { type EventSketch, openDatabase, sketchEvent } from "../../support/postgres/fixture.ts";
import { holdBack } from "../../support/postgres/hold-back.ts";
import { createRandom } from "../../support/random.ts";
import { checkLosses, loseEvents, settleGroups } from "./fixture.ts";
import { Installation } from "./row-groups.ts";

type Question = Parameters<typeof queryOf>;

const never = new AbortController().signal;
const SUM: Question = ["", { groupBy: ["subject"], sum: "data.v", latest: true }];
const LATER_LOG = "2026-01-01 00:00:00+00";
const json = (value: unknown) => ({ data: Buffer.from(JSON.stringify(value)) });

/** Records with the offsets from `first` on. By default each has a time and a subject of its own. */
function records(
  first: number,
  count: number,
  each: (offset: number) => Partial<EventSketch> = () => ({}),
): StoredEvent[] {
  return Array.from({ length: count }, (_, index) => {
    const offset = first + index;
    const usual = {
      time: at(offset - DAY_MS),
      subject: `subject-${offset}.`,
      ...json({ v: offset, text: `text-${offset}.` }),
    };
    return sketchEvent({ offset: BigInt(offset), ...usual, ...each(offset) });
  });
}

function withErased(events: readonly StoredEvent[], erased: readonly StoredEvent[]): StoredEvent[] {
  return events.map((each) => (erased.includes(each) ? toErased(each, NOW) : each));
}

/** Expects the answer that these events give, and returns how many events were read from their documents. */
async function expectAnswer(
  weir: Installation,
  events: readonly StoredEvent[],
  question = SUM,
): Promise<number> {
  const query = queryOf(...question);
  const { aggregation, scanned } = await weir.aggregate(query);
  const expected = new Aggregation(query.plan);
  const matches = createEvaluator(query.filter);
  for (const event of events) if (matches(examine(event), NOW)) expected.addEvent(event);
  expect(resultOf(aggregation)).toEqual(resultOf(expected));
  expect(totalsOfAll(aggregation)).toEqual(totalsOfAll(expected));
  return scanned;
}

/** Expects the groups alone to give the answer, and to agree with the documents. */
async function expectGrouped(weir: Installation, events: readonly StoredEvent[]): Promise<void> {
  expect(await expectAnswer(weir, events)).toBe(0);
  expect(await weir.compare()).toEqual({ agreeingEvents: events.length, differences: [] });
}

/** Removes the indices that are over 60 days old. */
async function removeOld(weir: Installation): Promise<void> {
  const telemetry = createTelemetry(silentLogger);
  const maintenance = createOpenSearchMaintenance({
    cluster: weir.cluster,
    db: weir.db,
    telemetry,
    log: silentLogger,
  });
  const saving = { drop: true, preserve: async () => {}, catchUp: async () => {} };
  for (const period of await maintenance.listExpired(new Date(NOW - 60 * DAY_MS)))
    await maintenance.remove(period, saving, never);
}

async function openGrouped(): Promise<Installation> {
  const weir = await Installation.open();
  await weir.settle();
  return weir;
}

test(
  "every question has the evaluator's answer on awkward payloads, through joining, erasure, retention and a rebuild",
  { timeout: 180_000 },
  async () => {
    const weir = await openGrouped();
    const random = createRandom(1);
    let events = [...records(0, 900, awkwardEvents(1)), ...records(900, 40, awkwardEvents(2, -100))];
    const expectAnswers = async (): Promise<void> => {
      for (const question of QUESTIONS) await expectAnswer(weir, events, question);
    };
    for (let done = 0; done < events.length;) {
      const size = random.pick([1, 3, 9, 40]);
      await weir.commit(events.slice(done, done + size));
      done += size;
    }
    const unjoined = await weir.groupSizes();
    await weir.settle();
    expect((await weir.groupSizes()).length).toBeLessThan(unjoined.length / 3);
    await expectAnswers();
    expect(
      await expectAnswer(weir, events, ["", { groupBy: ["data.lines[*].sku"], sum: "data.lines[*].n" }]),
    ).toBe(0);

    const erased = events.filter((_, index) => index % 25 === 0);
    await weir.erase(erased);
    events = withErased(events, erased).slice(0, 900);
    await removeOld(weir);
    await expectAnswers();
    await weir.settle();
    expect((await weir.groupSizes()).reduce((sum, size) => sum + size)).toBe(900);
    expect(await weir.compare()).toEqual({ agreeingEvents: 900, differences: [] });

    await transaction(weir.db, discardGroups);
    await weir.settle();
    expect(
      (await weir.db.pool.query("select from events.row_group where is_compressed")).rowCount,
    ).toBeGreaterThan(0);
    await expectAnswers();
  },
);

test("a sum needs no request to the cluster, unless it asks for words", async () => {
  const weir = await openGrouped();
  const events = records(0, 20);
  await weir.commit(events);
  using request = vi.spyOn(weir.cluster, "request");
  await expectAnswer(weir, events, ["data.v > 3", { sum: "data.v" }]);
  expect(request).not.toHaveBeenCalled();
  expect(await expectAnswer(weir, events, ["text", { sum: "data.v" }])).toBe(20);
});

test("a few matches that the groups cannot tell from many other events are found with one scan", async () => {
  const weir = await openGrouped();
  const events = records(0, 4_800, (offset) => ({
    source: offset % 3 === 0 ? "/shop" : "/api",
    extensions: new Map([["user", `u${offset % 100}`]]),
  }));
  await weir.commit(events);
  using request = vi.spyOn(weir.cluster, "request");
  const question: Question = ['source = "/shop" AND ext.user = u7', { sum: "data.v" }];
  expect(await expectAnswer(weir, events, question)).toBe(16);
  // One search each counts the matches, lists them and loads them.
  expect(request.mock.calls.filter(([{ path }]) => path === "/_msearch")).toHaveLength(3);
});

test("an upgraded installation waits for the older processes, builds its groups newest first, and is right meanwhile", async () => {
  const weir = await Installation.open();
  const events = records(0, 5_000);
  await weir.commit(events);
  const older = new pg.Client({ connectionString: weir.url, application_name: "weir workers" });
  await older.connect();
  await older.query("select pg_advisory_lock_shared(hashtext('weir.feature_level'), $1)", [MINIMUM.level]);
  await using firstWorker = openDatabase(weir.url);
  await settleGroups({ cluster: weir.cluster, db: firstWorker });
  await older.end();
  await expect.poll(() => findOlderProcesses(weir.db.pool)).toEqual([]);
  expect(await readGroupProgress(weir.db.pool)).toMatchObject({
    hasStarted: false,
    events: 5_000,
    groupedEvents: 0,
  });

  const step = () => updateGroups({ cluster: weir.cluster, db: weir.db, extensions: ["tenant"] }, never);
  expect(await step()).toBe(true);
  const staleBefore = NOW - DAY_MS + 904;
  expect(await readGroupProgress(weir.db.pool)).toEqual({
    hasStarted: true,
    events: 5_000,
    groupedEvents: 4_096,
    staleBefore,
  });
  // These get groups of their own, although their times are stale.
  const late = records(5_000, 10, (offset) => ({ time: at(offset - 5_000 - DAY_MS) }));
  await weir.commit(late);
  expect(await expectAnswer(weir, [...events, ...late])).toBe(914);
  await weir.settle();
  await expectGrouped(weir, [...events, ...late]);
});

test("a batch that is committed during a rebuild of its times counts once", async () => {
  const weir = await Installation.open();
  const events = records(0, 20, () => ({ time: at(-DAY_MS) }));
  await weir.commit(events.slice(0, 10));
  const request = weir.cluster.request.bind(weir.cluster);
  const batches = events.slice(10).map((event) => [event]);
  let isCommitting = false;
  vi.spyOn(weir.cluster, "request").mockImplementation(async (...call) => {
    if (!isCommitting && batches.length > 0) {
      isCommitting = true;
      await weir.commit(batches.shift()!);
      await request({ method: "POST", path: `/${weir.cluster.config.indexPrefix}-*/_refresh` });
      isCommitting = false;
    }
    return request(...call);
  });
  await weir.settle();
  expect(batches.length).toBeLessThan(7);
  await expectGrouped(weir, events.slice(0, events.length - batches.splice(0).length));
});

test("a retried batch and a rewind count once, and a record that can be stored only the second time counts too", async () => {
  const weir = await openGrouped();
  const events = records(0, 9);
  await weir.write(events.slice(0, 3));
  await weir.commit(events.slice(0, 3));
  await weir.commit(events.slice(3).filter(({ position }) => position.offset !== 5n));
  await expectGrouped(weir, events.toSpliced(5, 1));
  await weir.commit(events.slice(2, 7));
  expect(await expectAnswer(weir, events)).toBe(5);
  await weir.settle();
  await expectGrouped(weir, events);
});

test("more stale ranges than one search can have are read and rebuilt", async () => {
  const weir = await openGrouped();
  const events = records(0, 2_400, () => ({ subject: "one" }));
  await weir.commit(events);
  const everyFourth = Array.from({ length: 600 }, (_, index) => NOW - DAY_MS + 4 * index);
  const ranges = everyFourth.map((from) => ({ from, before: from + 1 }));
  await transaction(weir.db, (tx) => markStale(tx, ranges));
  expect(await expectAnswer(weir, events)).toBe(600);
  await weir.settle();
  await expectGrouped(weir, events);
});

test("an adopted document counts at once, and only once after its own offset is skipped and then read", async () => {
  const weir = await openGrouped();
  const [first, next] = records(0, 2) as [StoredEvent, StoredEvent];
  await weir.write([first]);
  await weir.commit([{ ...first, position: { ...first.position, partition: 1 } }]);
  await weir.settle();
  expect(await expectAnswer(weir, [first])).toBe(1);
  await weir.commit([next]);
  await weir.settle();
  await expectGrouped(weir, [first, next]);
  await weir.commit([first]);
  await weir.settle();
  await expectGrouped(weir, [first, next]);
});

test("a late write at a skipped offset is a difference, which is mended", async () => {
  const weir = await openGrouped();
  const events = records(0, 3);
  await weir.commit([events[0]!]);
  await weir.write([events[1]!]);
  await weir.commit([events[2]!]);
  const day = { from: NOW - DAY_MS, before: NOW };
  expect((await weir.compare()).differences).toMatchObject([
    { day, documents: { events: 3 }, groups: { events: 2 } },
  ]);
  await weir.mend();
  await expectAnswer(weir, events);
  await weir.settle();
  await expectGrouped(weir, events);
});

test("a batch that is written but not committed yet is no difference", async () => {
  const weir = await openGrouped();
  const events = records(0, 4);
  await weir.commit(events.slice(0, 2));
  await weir.write(events.slice(2));
  await expectGrouped(weir, events.slice(0, 2));
});

test("lost documents are reported before they leave the groups, and a repair brings them back", async () => {
  const weir = await openGrouped();
  const events = records(0, 6);
  await weir.commit(events);
  const index = await loseEvents(weir.cluster, events[4]!.event.id);
  await weir.mend();
  const losses = await weir.db.pool.query(
    "select name from events.opensearch_index where missing_events = 1",
  );
  expect(losses.rows).toEqual([{ name: index }]);
  await weir.settle();
  await expectGrouped(weir, events.toSpliced(4, 1));
  await weir.commit(events);
  await weir.settle();
  await expectGrouped(weir, events);
  expect(await checkLosses(weir.cluster, weir.db)).toEqual({});
});

test("a lost event that its producer sends again counts once as soon as the loss is acknowledged", async () => {
  const weir = await openGrouped();
  const events = records(0, 3);
  await weir.commit(events);
  await loseEvents(weir.cluster, events[1]!.event.id);
  await checkLosses(weir.cluster, weir.db);
  const resent = { ...events[1]!, position: { ...events[1]!.position, offset: 3n } };
  await weir.commit([resent]);
  await acknowledgeIndexLosses(weir.db.pool);
  await expectAnswer(weir, events.with(1, resent));
  await weir.settle();
  await expectGrouped(weir, events.with(1, resent));
});

test("a day is compared although it has a document whose offset is never committed", async () => {
  const weir = await Installation.open();
  const events = records(0, 4);
  await weir.commit(events.slice(0, 3));
  await weir.write(events.slice(3));
  await weir.settle();
  expect(await weir.compare()).toEqual({ agreeingEvents: 3, differences: [] });
  await weir.erase([events[1]!], "fails");
  await weir.mend();
  expect(await weir.groupText()).not.toContain("-1.");
});

test("an erasure that meets an uncommitted document lets storing continue while it replaces the groups of other events", async () => {
  const weir = await openGrouped();
  const events = records(0, 3);
  await weir.commit(events.slice(0, 2));
  const commit = await weir.write(events.slice(2));
  let erasing: Promise<void>;
  {
    await using held = await holdBack(weir.db, "events.row_group", "insert");
    erasing = weir.erase(events.slice(1));
    await expect.poll(() => held.count()).toBe(1);
    const text = "lock table consumer.checkpoint in row exclusive mode nowait";
    await expect(transaction(weir.db, (tx) => tx.query({ text }))).resolves.toBeDefined();
  }
  await erasing;
  await commit();
  expect(await weir.groupText()).not.toMatch(/-[12]\./);
  await weir.settle();
  await expectGrouped(weir, withErased(events, events.slice(1)));
});

test("events at the ends of time and without payloads are stored, erased and rebuilt, and their groups agree", async () => {
  const weir = await openGrouped();
  const times = ["0000-01-01T00:00:00Z", "1969-12-31T23:59:59.999999Z", "9999-12-31T23:59:59.999999Z"];
  const sent = records(0, 6, (offset) => ({ time: times[offset % 3]!, data: undefined }));
  await weir.commit(sent);
  await expectGrouped(weir, sent);
  await weir.erase(sent.slice(3));
  const events = withErased(sent, sent.slice(3));
  await expectGrouped(weir, events);
  await transaction(weir.db, discardGroups);
  await weir.settle();
  await expectGrouped(weir, events);
});

test("the documents of an index that a snapshot has brought back count as soon as it is listed", async () => {
  const weir = await openGrouped();
  const events = records(0, 3);
  await weir.commit(events);
  await weir.db.pool.query("delete from events.opensearch_index");
  await recordExistingIndices(weir.cluster, weir.db);
  await expectAnswer(weir, events);
});

test("the expiry of an index that has lost all its events is recorded like any other", async () => {
  const weir = await openGrouped();
  const [event] = records(0, 1, () => ({ time: at(-100 * DAY_MS) }));
  await weir.commit([event!]);
  await loseEvents(weir.cluster, event!.event.id);
  await checkLosses(weir.cluster, weir.db);
  await removeOld(weir);
  expect((await weir.db.pool.query("select had_events from consumer.expired_time")).rows).toEqual([
    { had_events: true },
  ]);
});

test("an erasure leaves no value in any group, joined or not, and reads no other document", async () => {
  const weir = await openGrouped();
  const content = (offset: number) => ({
    time: at(-DAY_MS),
    extensions: new Map([["n", `extension-${offset}.`]]),
    ...json({ v: offset, [`name-${offset}.`]: 1, lines: [{ sku: `sku-${offset}.` }] }),
  });
  const events = records(0, 320, content);
  for (let from = 0; from < 320; from += 40) await weir.commit(events.slice(from, from + 40));
  await weir.settle();
  expect(await weir.groupSizes()).toEqual([320]);
  expect((await weir.groupText()).match(/[a-z]+-77\./g)).toHaveLength(8);
  await weir.erase([events[77]!]);
  expect(await weir.groupText()).not.toContain("-77.");
  await expectGrouped(weir, withErased(events, [events[77]!]));
});

test("an erasure between a write and its commit keeps the content out of the groups", async () => {
  const weir = await openGrouped();
  const events = records(0, 3);
  const commit = await weir.write(events);
  await weir.erase([events[1]!]);
  await commit();
  expect(await weir.groupText()).not.toContain("-1.");
  await expectAnswer(weir, withErased(events, [events[1]!]));
  await weir.settle();
  await expectGrouped(weir, withErased(events, [events[1]!]));
});

test.each(["repeated", "found by the comparison"])(
  "an erasure that has changed only the documents, as after a restore of PostgreSQL, is %s",
  async (how) => {
    const weir = await openGrouped();
    const events = records(0, 3);
    await weir.commit(events);
    await weir.erase([events[1]!], "fails");
    expect((await weir.compare()).differences).toMatchObject([
      { documents: { events: 3 }, groups: { events: 3 } },
    ]);
    await (how === "repeated" ? weir.erase([events[1]!]) : weir.mend());
    expect(await weir.groupText()).not.toContain("-1.");
    await weir.settle();
    await expectGrouped(weir, withErased(events, [events[1]!]));
  },
);

test("an erasure reaches the group of a document that the cluster has lost", async () => {
  const weir = await openGrouped();
  const events = records(0, 3, () => ({ time: at(-DAY_MS) }));
  await weir.commit(events);
  await loseEvents(weir.cluster, events[1]!.event.id);
  await weir.erase([events[1]!]);
  expect(await weir.groupText()).not.toContain("-1.");
  await weir.settle();
  await expectGrouped(weir, events.toSpliced(1, 1));
});

test("an erasure spares the event that a recreated topic has at the same offset and time", async () => {
  const weir = await openGrouped();
  const earlier = records(0, 2);
  const later = records(0, 2, (offset) => ({ subject: `later-${offset}` }));
  await weir.commit(earlier);
  await weir.commit(later, LATER_LOG);
  await weir.erase([earlier[1]!]);
  expect(await weir.groupText()).not.toContain("subject-1.");
  const events = [...withErased(earlier, [earlier[1]!]), ...later];
  await expectAnswer(weir, events);
  await weir.settle();
  await expectGrouped(weir, events);
});

test("a query that has listed small groups still reads them after they are joined", async () => {
  const weir = await openGrouped();
  const events = records(0, 8);
  for (const event of events) await weir.commit([event]);
  // The search for the events whose two times differ comes between the listing and the loading.
  const request = weir.cluster.request.bind(weir.cluster);
  vi.spyOn(weir.cluster, "request").mockImplementationOnce(async (...call) => {
    await weir.settle();
    return request(...call);
  });
  expect(await expectAnswer(weir, events, ["receive_time > now-9d", { sum: "data.v" }])).toBe(0);
  expect(await weir.groupSizes()).toEqual([8]);
});

test("joining stops before an array overflows", async () => {
  const weir = await openGrouped();
  const events = records(0, 160, (offset) =>
    json({ v: offset, lines: Array.from({ length: 500 }, () => offset), padding: "p".repeat(4_000) }),
  );
  for (let from = 0; from < 160; from += 20) await weir.commit(events.slice(from, from + 20));
  await weir.settle();
  expect(await weir.groupSizes()).toEqual([20 * Math.floor(MAX_ELEMENTS / 10_000), 20, 20]);
  expect(await expectAnswer(weir, events, ["", { sum: "data.lines[*]" }])).toBe(0);
});

test("attributes that PostgreSQL could not store are grouped as a scan groups them", async () => {
  const weir = await openGrouped();
  const subjects = ["a\0b", "c", "", "\ud800"];
  const events = records(0, 4, (offset) => ({ subject: subjects[offset]! }));
  await weir.commit(events);
  await expectAnswer(weir, events);
});

test(
  "whatever workers, erasures and rewinds do, a sum has each stored event once, and no group has an erased value",
  { timeout: 180_000 },
  async () => {
    const weir = await openGrouped();
    const random = createRandom(Number(process.env["WEIR_FUZZ_SEED"] ?? 1));
    const partitions = [0, 1, 2].map((partition) => ({
      partition,
      log: [] as StoredEvent[],
      next: 0,
      commit: undefined as (() => Promise<unknown>) | undefined,
      end: 0,
    }));
    const written = new Map<string, StoredEvent>();
    const stored = new Set<string>();
    const erased = new Set<string>();
    let count = 0;

    function append({ partition, log }: (typeof partitions)[number]): void {
      const position = { topic: "events", partition, offset: BigInt(log.length) };
      if (written.size > 0 && random.chance(0.2))
        return void log.push({ ...random.pick([...written.values()].slice(-6)), position });
      count += 1;
      const time = at(-random.below(2) * DAY_MS - random.below(6) - 1);
      log.push(
        sketchEvent({
          ...position,
          time,
          id: `e${count}`,
          type: `e${count}`,
          ...json({ text: `secret-e${count}.` }),
        }),
      );
    }

    for (let step = 0; step < 300; step += 1) {
      const each = random.pick(partitions);
      const action = random.pick([
        "write",
        "write",
        "commit",
        "commit",
        "commit",
        "kill",
        "skip",
        "rewind",
        "erase",
        "erase",
        "update",
        "update",
        "mend",
        "restore",
      ] as const);
      if (action === "write" || (action === "commit" && each.commit === undefined)) {
        each.end = each.next + 1 + random.below(4);
        while (each.log.length < each.end) append(each);
        const batch = each.log.slice(each.next, each.end);
        each.commit = await weir.write(batch);
        for (const event of batch) written.getOrInsert(event.event.id, event);
      } else if (action === "commit") {
        await each.commit!();
        for (const { event } of each.log.slice(each.next, each.end)) stored.add(event.id);
        each.next = each.end;
        each.commit = undefined;
      } else if (action === "kill" || action === "skip" || action === "rewind") {
        each.commit = undefined;
        if (action === "skip") each.next = each.log.length;
        if (action === "rewind") each.next = random.below(each.next + 1);
      } else if (action === "erase" && written.size > 0) {
        const event = random.pick([...written.values()].slice(-8));
        await weir.erase([event]);
        erased.add(event.event.id);
      } else if (action === "update")
        await updateGroups({ cluster: weir.cluster, db: weir.db, extensions: ["tenant"] }, never);
      else if (action === "mend") await weir.mend();
      else if (action === "restore" && random.chance(0.3)) await transaction(weir.db, discardGroups);

      const groups = resultOf(
        (await weir.aggregate(queryOf("", { groupBy: ["type", "data.text"] }))).aggregation,
      );
      const ids = groups.flatMap(({ key, count: times }) =>
        Array.from({ length: times }, () => String(key[0])),
      );
      const text = (await weir.groupText()) + JSON.stringify(groups.map(({ key }) => key));
      expect({
        step,
        action,
        missing: [...stored.difference(new Set(ids))],
        repeated: ids.filter((id, index) => ids.indexOf(id) !== index),
        leaked: [...erased].filter((id) => text.includes(`secret-${id}.`)),
      }).toEqual({ step, action, missing: [], repeated: [], leaked: [] });
    }
    await weir.settle();
    await weir.mend();
    await weir.settle();
    expect((await weir.compare()).differences).toEqual([]);
    expect(Math.min(stored.size, 10 * erased.size)).toBeGreaterThan(30);
  },
);
