import { expect, test } from "vitest";
import { attributeOf, cloudEvent, type CloudEventInit } from "../../sdk/index.ts";
import { createChecker } from "./checker.ts";
import { createConflictDetector } from "./conflicts.ts";
import { type InputRecord } from "./record.ts";

const SECOND = new Date().toISOString().slice(0, 19);
const BASE = { id: "1", source: "/", type: "t", time: `${SECOND}Z`, data: "first" };

function recordOf(more: Partial<CloudEventInit> = {}): InputRecord {
  return {
    line: 2,
    raw: Buffer.alloc(0),
    position: 0,
    parse: () => ({ event: cloudEvent({ ...BASE, ...more }) }),
  };
}

test.each<[Partial<CloudEventInit>, boolean]>([
  [{}, false],
  [{ time: `${SECOND}.000+00:00` }, false],
  [{ data: "second", id: "2" }, false],
  [{ data: "second", time: `${SECOND}.000001Z` }, false],
  [{ extensions: { traceparent: "00-1-2-01" } }, false],
  [{ data: "second" }, true],
  [{ subject: "s" }, true],
  [{ data: "second", time: `${SECOND}.0000001+00:00` }, true],
])("an event that differs by %j is a conflict: %s", (more, isConflict) => {
  const checker = createChecker(() => {});
  checker.remember(recordOf());
  expect("rejection" in checker.check(recordOf(more))).toBe(isConflict);
});

test("JSON without a content type is a duplicate of the same JSON with one", () => {
  const findConflict = createConflictDetector(() => {});
  const typed = cloudEvent({ ...BASE, data: { a: 1 } });
  const { datacontenttype, ...attributes } = typed.attributes;
  expect(datacontenttype).toBeDefined();
  expect([{ ...typed, attributes }, typed].map(findConflict)).toEqual([undefined, undefined]);
});

test("with an idempotency key, another extension is no conflict, but another tenant is", () => {
  const findConflict = createConflictDetector(() => {});
  const sent: readonly Record<string, string>[] = [{}, { attempt: "2" }, { tenant: "b" }];
  expect(
    sent.map((extensions) => findConflict(cloudEvent({ ...BASE, idempotencyKey: "k", extensions }))),
  ).toEqual([undefined, undefined, "identity"]);
});

/** The key that is derived for BASE. */
const DERIVED = "weir-b7a81a672863be6b59ed2fdf7799b2e9";
const OF_REPLAY = "-conflict-95cc351159f72c24";

test("with a derived key, another extension or time is a conflict, but another trace or cause is not", () => {
  const findConflict = createConflictDetector(() => {});
  const sent: readonly Record<string, string>[] = [
    {},
    { traceparent: "t", causationid: "c" },
    { user: "bob" },
  ];
  const events = sent.map((extensions) => cloudEvent({ ...BASE, idempotencyKey: DERIVED, extensions }));
  const later = cloudEvent({ ...BASE, time: `${SECOND}.1Z`, idempotencyKey: DERIVED });
  expect([...events, later].map(findConflict)).toEqual([undefined, undefined, "identity", "key"]);
});

test.each([
  ["as it is", "1", DERIVED, DERIVED],
  ["as a replayed conflict", `1${OF_REPLAY}`, DERIVED, DERIVED],
  ["as a replayed conflict with a new key", `1${OF_REPLAY}`, DERIVED + OF_REPLAY, DERIVED + OF_REPLAY],
  ["with an edited id", "2", DERIVED, undefined],
  ["as a replayed conflict with an edited id", "2", DERIVED + OF_REPLAY, undefined],
  ["with an edited id and its producer's own key", "2", "k", "k"],
])("an exported event that is sent %s has only a key that is its own", (_, id, idempotencyKey, sentKey) => {
  const checked = createChecker(() => {}).check(recordOf({ id, idempotencyKey }));
  expect("event" in checked && attributeOf(checked.event, "weiridempotencykey")).toBe(sentKey);
});

test.each([false, true])("rejects other content under an idempotency key (dry run: %s)", (isDryRun) => {
  const checker = createChecker(() => {}, isDryRun);
  const rows: readonly [Partial<CloudEventInit>, shared?: string][] = [
    [{}],
    [{ id: "2", data: '{"b": 2, "a": 1.0}' }],
    [{ data: '{"b": 2, "a": 1.0}' }],
    [{ id: "3", data: "{}" }, "idempotency key"],
    [{ id: "4", data: "{}", extensions: { tenant: "b" } }],
    [{ id: "5", data: "{}", source: "/other" }],
    // A record that is not stored takes neither its key nor its id.
    [{ idempotencyKey: "free" }, "id and time"],
    [{ id: "2", data: "{}", idempotencyKey: "free" }],
  ];
  const found = rows.map(([more]) => {
    const checked = checker.check(recordOf({ idempotencyKey: "k", data: '{"a":1,"b":2}', ...more }));
    return "rejection" in checked
      ? /idempotency key|id and time/.exec(checked.rejection.message)![0]
      : undefined;
  });
  expect(found).toEqual(rows.map(([, shared]) => shared));
});

test("forgets the oldest events when it is full, and says so", () => {
  let forgotten = 0;
  const findConflict = createConflictDetector(() => (forgotten += 1), 2);
  for (const id of "abcde") findConflict(cloudEvent({ ...BASE, id }));
  expect(forgotten).toBe(1);
  expect(["c", "a"].map((id) => findConflict(cloudEvent({ ...BASE, id, data: "other" })))).toEqual([
    "identity",
    undefined,
  ]);
});

test.each<[Partial<CloudEventInit>, string]>([
  [{ datacontenttype: "application/json" }, "is not JSON"],
  [{ time: "2018-04-05T17:31:00Z" }, "trigger webhooks"],
  [{ id: "1.23457E+11" }, "rounded"],
])("accepts %j with a warning", (more, warning) => {
  const messages: string[] = [];
  expect(createChecker((message) => messages.push(message)).check(recordOf(more))).toHaveProperty("event");
  expect(messages).toEqual([expect.stringContaining(warning)]);
});

test("prints the first five rejections, without control characters", () => {
  const messages: string[] = [];
  const checker = createChecker((message) => messages.push(message));
  checker.startFile("a.csv");
  for (let line = 1; line < 10; line++)
    checker.reportRejection(line, { reason: "", message: "\u001b", violations: [] });
  expect(messages.slice(4)).toEqual(["a.csv:5: refused: \ufffd", "Further refused records are not shown."]);
});

test("does not warn about JSON in another charset", () => {
  const messages: string[] = [];
  const data = Buffer.from("\ufeff{}", "utf16le");
  createChecker((message) => messages.push(message)).check(
    recordOf({ datacontenttype: "application/json; charset=utf-16", data }),
  );
  expect(messages).toEqual([]);
});
