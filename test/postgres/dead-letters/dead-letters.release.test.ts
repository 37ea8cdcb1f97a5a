import { beforeAll, describe, expect, test } from "vitest";

import { parseFilter } from "#core/filter/parse.ts";
import { type Filter } from "#core/filter/tree.ts";
import { countDeadLetters } from "#postgres/dead-letters/counts.ts";
import {
  findDeadLetters,
  type IndexedDeadLetter,
  DEAD_LETTER_FIELDS,
  type DeadLetterSelection,
  markReplayedStatement,
  scanStatement,
  selectDeadLetters,
} from "#postgres/dead-letters/dead-letters.ts";
import { type Database } from "#postgres/db/pool.ts";

import { useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();

/** The dead letters of the group "big": spread over three days, ten per timestamp. */
const MANY = 100_000;

beforeAll(async () => {
  await suite.db.pool.query(`
    insert into consumer.dead_letter (time, record_time, "offset", partition, attempt, value_size, group_id, topic,
      letter_topic, letter_partition, letter_offset, reason, detail, preview, replayed_at)
    select timestamptz '2026-11-01T00:00:00Z' + (n / 10) * interval '25 seconds', '2026-11-01', n / 12, n % 12, 0, 600, 'big', 'events',
      'dlq', n % 3, n / 3, case when n % 20000 = 7 then 'UNPERSISTABLE' else 'MALFORMED' end, 'no. ' || n,
      decode(repeat('ab', 512), 'hex'), case when n % 20000 = 7 then null else now() end
    from generate_series(0, ${MANY - 1}) n`);
  await suite.db.pool.query(`
    insert into consumer.dead_letter (time, record_time, "offset", partition, attempt, group_id, topic, letter_topic, reason, detail)
    select '2026-11-01T00:00:00Z', '2026-11-01', n, 0, 0, 'small', 'events', 'dlq', 'MALFORMED', '' from generate_series(0, 4) n`);
  await suite.db.pool.query(`
    insert into consumer.dead_letter (time, record_time, "offset", partition, attempt, group_id, topic, letter_topic, reason, detail,
      source, id, type, subject)
    values ('2026-11-03T23:30:00Z', '2026-11-02', 1, 7, 0, 'named', 'events', 'dlq', 'UNPERSISTABLE', 'a', '/shop', '1', 'com.a.x', 's'),
      ('2026-11-03T22:30:00Z', '2026-11-01', 2, 7, 0, 'named', 'events', 'dlq', 'UNPERSISTABLE', 'b', '/shop', '2', 'com.a.y', null),
      ('2026-11-03T21:30:00Z', '2026-11-01', 3, 8, 0, 'named', 'events', 'dlq', 'MALFORMED', 'c', null, null, null, null)`);
  await suite.db.pool.query(`
    insert into consumer.foreign_letter (time, "offset", partition, value_size, topic, why, key_preview, preview) values
      ('2026-11-01T00:00:10Z', 5, 0, 3, 'dlq', 'no JSON', 'k', 'abc'), ('2100-01-01', 6, 1, null, 'dlq', 'no value', null, null),
      ('2026-11-01T00:00:10Z', 7, 0, 3, 'other', 'of another', null, null)`);
  await suite.db.pool.query("analyze consumer.dead_letter; analyze consumer.foreign_letter");
});

function selection(of: Partial<DeadLetterSelection> = {}): DeadLetterSelection {
  return {
    group: "big",
    letterTopic: "dlq",
    order: "newest",
    reason: undefined,
    filter: undefined,
    now: Date.UTC(2026, 10, 4),
    unresolved: false,
    after: undefined,
    limit: 50,
    until: performance.now() + 60_000,
    ...of,
  };
}

/** Three dead letters, two of which have events. */
const NAMED = { group: "named", letterTopic: "none" };

function filterOf(text: string): Filter | undefined {
  const parsed = parseFilter(text, DEAD_LETTER_FIELDS);
  if (!parsed.ok) throw new Error(parsed.violations[0].description);
  return parsed.value;
}

async function everyPage(db: Database, of: DeadLetterSelection): Promise<readonly IndexedDeadLetter[]> {
  const deadLetters: IndexedDeadLetter[] = [];
  for (let { after } = of; ;) {
    const page = await selectDeadLetters(db, { ...of, after });
    deadLetters.push(...page.deadLetters);
    if (page.next === undefined) return deadLetters;
    after = page.next;
  }
}

const AFTER_FIRST_ROWS = { time: 1_793_491_300_000_000n, topic: "", partition: 0, offset: 0n };

const positionOf = ({ topic, partition, offset }: IndexedDeadLetter): string =>
  `${topic}/${partition}/${offset}`;

async function explain(of: DeadLetterSelection, chunk: number): Promise<string> {
  const { text, values } = scanStatement(of, chunk);
  const { rows } = await suite.db.pool.query<{ "QUERY PLAN": string }>({
    text: `explain ${text}`,
    ...(values && { values }),
  });
  return rows.map((row) => row["QUERY PLAN"]).join("\n");
}

describe("a selection", () => {
  test.each(["newest", "oldest"] as const)("returns every dead letter once, %s first", async (order) => {
    const deadLetters = await everyPage(suite.db, selection({ order, limit: 1_777 }));
    expect(deadLetters).toHaveLength(MANY + 2);
    expect(new Set(deadLetters.map(positionOf)).size).toBe(MANY + 2);
    const sign = order === "oldest" ? 1 : -1;
    const isOrdered = (a: IndexedDeadLetter, b: IndexedDeadLetter): boolean =>
      a.time === b.time
        ? a.topic < b.topic ||
          a.partition < b.partition ||
          (a.partition === b.partition && a.offset < b.offset)
        : (a.time < b.time ? -1 : 1) === -sign;
    expect(
      deadLetters.findIndex((deadLetter, at) => at > 0 && !isOrdered(deadLetters[at - 1]!, deadLetter)),
    ).toBe(-1);
  });

  test("has no empty page after the last one", async () => {
    const first = await selectDeadLetters(
      suite.db,
      selection({ group: "small", letterTopic: "none", limit: 5 }),
    );
    expect(first).toMatchObject({ scanned: 5, truncated: false, next: undefined });
    expect(first.deadLetters).toHaveLength(5);
    const none = await selectDeadLetters(suite.db, selection({ group: "none", letterTopic: "none" }));
    expect(none).toEqual({ deadLetters: [], scanned: 0, truncated: false, next: undefined });
  });

  test("by reason scans only dead letters with that reason", async () => {
    const of = selection({ reason: "UNPERSISTABLE", limit: 3 });
    const page = await selectDeadLetters(suite.db, of);
    expect(page.deadLetters.map(({ detail }) => detail)).toEqual(["no. 80007", "no. 60007", "no. 40007"]);
    expect(page).toMatchObject({ scanned: 3, truncated: false });
    const rest = await selectDeadLetters(suite.db, { ...of, after: page.next });
    expect(rest.deadLetters.map(({ detail }) => detail)).toEqual(["no. 20007", "no. 7"]);
    expect(rest).toMatchObject({ scanned: 2, next: undefined });
  });

  test.each([
    ['id = "1"', ["a"]],
    ["source = /shop type != com.a.x", ["b"]],
    ['type = "com.*.y" OR subject >= "s"', ["a", "b"]],
    ["-subject:*", ["b", "c"]],
    ["time >= now-1h", ["a"]],
    ["time:* NOT time < 2026-11-03T22:00:00Z", ["a", "b"]],
    ["receive_time < 2026-11-02T00:00:00Z receive_time:*", ["b", "c"]],
    ["partition = 7 offset > 1", ["b"]],
    ['id = "1\\u0001" OR offset > 99999999999999999999', []],
  ])("with the filter %s returns only the matches", async (text, details) => {
    const { deadLetters } = await selectDeadLetters(
      suite.db,
      selection({ ...NAMED, filter: filterOf(text) }),
    );
    expect(deadLetters.map(({ detail }) => detail)).toEqual(details);
  });

  test("with a filter includes foreign records and can be paged", async () => {
    const filter = filterOf("partition < 2 time >= 2026-11-01T00:00:10Z offset < 30");
    const of = selection({ filter, order: "oldest", limit: 7 });
    const all = await everyPage(suite.db, of);
    const expected = (await everyPage(suite.db, { ...of, filter: undefined, limit: 2_000 })).filter(
      ({ partition, time, offset }) => partition < 2 && time >= 1_793_491_210_000_000n && offset < 30n,
    );
    expect(all.map(positionOf)).toEqual(expected.map(positionOf));
    expect(all.map(({ detail }) => detail)).toEqual(expect.arrayContaining(["no JSON", "no value"]));
    expect(all.length).toBeGreaterThan(14);
  });

  test("filters before applying the limit, and reports how many rows it scanned", async () => {
    const of = selection({ unresolved: true, order: "oldest", limit: 4 });
    const page = await selectDeadLetters(suite.db, of);
    expect(page.deadLetters.map(({ detail }) => detail)).toEqual([
      "no. 7",
      "no JSON",
      "no. 20007",
      "no. 40007",
    ]);
    expect(page.scanned).toBeGreaterThan(40_000);
    expect(page.scanned).toBeLessThan(40_020);
    const rest = await selectDeadLetters(suite.db, { ...of, after: page.next });
    expect(rest.deadLetters.map(({ detail }) => detail)).toEqual(["no. 60007", "no. 80007", "no value"]);
    expect(rest.next).toBeUndefined();
    expect(page.scanned + rest.scanned).toBe(MANY + 2);
  });

  test("stops at the deadline, reports it, and can be continued", async () => {
    const of = selection({ unresolved: true, order: "oldest", until: 0, after: AFTER_FIRST_ROWS });
    const page = await selectDeadLetters(suite.db, of);
    expect(page).toMatchObject({ deadLetters: [], scanned: 5_000, truncated: true });
    expect(page.next).toBeDefined();
    const all = await everyPage(suite.db, of);
    expect(all.map(({ detail }) => detail)).toEqual([
      ...[20007, 40007, 60007, 80007].map((n) => `no. ${n}`),
      "no value",
    ]);
  });

  test("merges the topic's foreign records with the dead letters by time", async () => {
    const [newest] = (await selectDeadLetters(suite.db, selection({ limit: 1 }))).deadLetters;
    expect(newest).toMatchObject({ group: "", reason: "", detail: "no value", valueSize: undefined });
    expect(newest!.letterPosition).toEqual({ topic: "dlq", partition: 1, offset: 6n });
    const oldest = (await selectDeadLetters(suite.db, selection({ order: "oldest", limit: 11 }))).deadLetters;
    expect(oldest.at(-1)).toMatchObject({ group: "", topic: "dlq", partition: 0, offset: 5n, valueSize: 3 });
    expect(String(oldest.at(-1)!.keyPreview)).toBe("k");
  });

  test.each(["newest", "oldest"] as const)("uses only index range scans, %s first", async (order) => {
    const after = { time: 1_793_600_000_000_000n, topic: "events", partition: 3, offset: 2_000n };
    const plans = [
      await explain(selection({ order }), 51),
      await explain(selection({ order, after }), 51),
      await explain(selection({ order, after, unresolved: true }), 5_000),
      await explain(selection({ order, after, unresolved: true, recordedBefore: after.time }), 5_000),
    ];
    for (const plan of plans) {
      expect(plan).toContain("dead_letter_page_idx");
      expect(plan).not.toMatch(/Seq Scan on dead_letter/);
    }
    const ofReason = await explain(selection({ order, after, reason: "UNPERSISTABLE" }), 51);
    expect(ofReason).toContain("dead_letter_reason_page_idx");
    expect(ofReason).not.toMatch(/Seq Scan/);
  });
});

describe("dead letters looked up by identity", () => {
  const names = [
    { group: "big", topic: "events", partition: 7, offset: 0n },
    { group: "small", topic: "events", partition: 0, offset: 4n },
    { group: "", topic: "dlq", partition: 0, offset: 5n },
    { group: "", topic: "events", partition: 0, offset: 0n },
    { group: "none", topic: "events", partition: 0, offset: 0n },
  ];

  test("are found in any group, and unknown ones are omitted", async () => {
    const found = await findDeadLetters(suite.db, names);
    expect(found.map(({ group, offset }) => `${group}:${offset}`).toSorted()).toEqual([
      ":5",
      "big:0",
      "small:4",
    ]);
    expect(found.find(({ group }) => group === "big")).toMatchObject({
      reason: "UNPERSISTABLE",
      time: 1_793_491_200_000_000n,
      recordTime: 1_793_491_200_000_000n,
      replayTime: undefined,
      letterPosition: { topic: "dlq", partition: 1, offset: 2n },
      valueSize: 600,
    });
    expect(await findDeadLetters(suite.db, [])).toEqual([]);
  });

  test("are marked and counted when replayed, and then excluded from unresolved selections", async () => {
    const by = { principal: "alice", cause: "auditEntries/1" };
    for (const offset of [90n, 91n]) {
      const position = { topic: "events", partition: 0, offset };
      await suite.db.pool.query(markReplayedStatement([{ deadLetter: names[1]!, attempt: 1, position }], by));
    }
    const [deadLetter] = await findDeadLetters(suite.db, [names[1]!]);
    expect(deadLetter!.replays).toBe(2);
    expect(Number(deadLetter!.replayTime! / 1_000n)).toBeCloseTo(Date.now(), -5);
    const of = { group: "small", topic: "events", letterTopic: "dlq" };
    expect(await countDeadLetters(suite.db, of)).toEqual({
      partitions: [
        { partition: 0, deadLetters: 5n, replayed: 1n, unresolved: 4n, unresolvedBytes: expect.any(BigInt) },
      ],
      foreign: 2n,
    });
    const left = await selectDeadLetters(
      suite.db,
      selection({ ...of, letterTopic: "none", unresolved: true }),
    );
    expect(left.deadLetters.map(({ offset }) => offset)).toEqual([0n, 1n, 2n, 3n]);
    expect(left.scanned).toBe(5);
  });
});
