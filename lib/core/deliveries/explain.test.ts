import * as fc from "fast-check";
import { describe, expect, it } from "vitest";

import { toErased } from "../erasures/erased.ts";
import { type StoredEvent } from "../event.ts";
import { createEvaluator } from "../filter/evaluate.ts";
import { examine } from "../filter/examine.ts";
import { WEIR_PRINCIPAL } from "../own-events.ts";
import { createMatcher, prepareFilter } from "../subscriptions/matcher.ts";
import { findUnmet, toFilter } from "../subscriptions/mismatch.ts";
import { ALL_EVENTS } from "../tenants/visibility.ts";
import { filterOf, type Sketch, stored } from "../testing/event-sketch.ts";
import { type Circumstances, explainNoDelivery } from "./explain.ts";

const BY_TODAY = " This is judged by today's settings.";
const FORM = "application/x-www-form-urlencoded";
const OF_ACME = { visibility: { tenant: "acme", publicTypes: new Set(["a"]) } };

function explain(filter: string, event: StoredEvent, rest: Partial<Circumstances> = {}, reader?: string) {
  const usual = {
    visibility: ALL_EVENTS,
    isOwnerless: false,
    isLater: false,
    isChanged: false,
    mayBePurged: false,
  };
  const { reason, message } = explainNoDelivery(
    event,
    { filter: filterOf(filter), ...usual, ...rest },
    reader,
  );
  expect(message.endsWith(BY_TODAY)).toBe(true);
  return { reason, message: message.slice(0, -BY_TODAY.length) };
}

describe("a failed condition", () => {
  const ORDER: Sketch = {
    time: "2026-11-30T10:00:00+01:00",
    extensions: { n: "x", tags: "eu,new" },
    data: `{"zip":"90210","total":80,"big":12345678901234567890,"huge":1e300,"paid":"true","none":null,
      "lines":[{"n":1},{"n":2},{"n":3},{"n":4}],"empty":[]}`,
  };

  it.each([
    ["data.zip = 90210", 'data.zip is the text "90210", not a number'],
    ['data.total = "80"', "data.total is the number 80, not text"],
    ["data.total > 100", "data.total is the number 80"],
    ["data.total != 80", "data.total is the number 80"],
    ["data.big = 1", "data.big is the number 12345678901234567890"],
    ["data.huge = 1", "data.huge is the number 0.1e301"],
    ["data.paid = true", 'data.paid is the text "true", not a boolean'],
    ["number(data.zip) < 5", 'data.zip is the text "90210"'],
    ["number(data.paid) < 5", 'data.paid is the text "true", not a number'],
    ["data.none > 1", "data.none is null, not a number"],
    ["data.zap:*", "data.zap is missing"],
    ["data.lines.n = 1", "data.lines is an array, not an object"],
    ["data[0] = 1", "data is an object, not an array"],
    ["data.empty[*] = 1", "data.empty[*] is missing"],
    ["data.lines[*].n > 4", "data.lines[*].n has the number 1, the number 2, the number 3 and 1 more"],
    ["data.lines[*].n != 4", "data.lines[*].n includes such a value"],
    ["ext.n > 1", 'ext.n is the text "x", not a number'],
    ['subject = "a*"', "subject is missing"],
    ['tags:"us"', 'its tags are "eu", "new"'],
    ['NOT tags:"eu"', "the event has such a tag"],
    ["severity >= ERROR", "severity is missing"],
    ['time < "2020-01-01T00:00:00Z"', "time is 2026-11-30T10:00:00+01:00"],
    ["partition = 1", "partition is 3"],
    ['"refund"', 'a search for "refund" does not find the event'],
  ])("%s is shown with the event's value", (filter, fact) => {
    expect(explain(filter, stored(ORDER))).toEqual({
      reason: "FILTER_MISMATCH",
      message: `The filter requires ${filter}, but ${fact}.`,
    });
  });

  it("says when two texts only look the same", () => {
    const { message } = explain('data.city = "Z\u00fcrich"', stored({ data: '{"city":"Zu\u0308rich"}' }));
    expect(message).toContain("in another Unicode form");
  });

  it("is the type if that fails too, and lists at most three alternatives", () => {
    expect(explain("data.zip = 1 AND (type = a OR type = b OR type = c OR type = d)", stored(ORDER))).toEqual(
      {
        reason: "OTHER_TYPE",
        message:
          'The filter requires type = "a" or type = "b" or type = "c" or 1 more, but type is "com.acme.order.paid".',
      },
    );
  });

  it("is never one that the event meets", () => {
    expect(
      explain('NOT (data.total < 100 AND source = "/billing/*") AND data.zip:*', stored(ORDER)).message,
    ).toBe(
      'The filter requires NOT data.total < 100 or source != "/billing/*", but data.total is the number 80, and source is "/billing/eu".',
    );
  });

  it("has values that are short, and cannot control a terminal", () => {
    const data = JSON.stringify({ x: `\u001b[2J\u009b\u202e\u200b\n${"😀".repeat(100_000)}` });
    const { message } = explain(`data.x = "\u202e${"y".repeat(900)}"`, stored({ data }));
    expect(message).toContain(String.raw`the text "\u001b[2J\u009b\u202e\u200b\n😀`);
    expect(message).not.toMatch(/[\p{Cc}\p{Cf}\p{Cs}]/u);
    // A loose bound, which either value would exceed if it were not cut.
    expect(message.length).toBeLessThan(400);
  });

  it.each(['principal = "x"', "partition = 1", "offset = 1"])("%s shows a tenant no value", (filter) => {
    expect(explain(filter, stored({}), {}, "acme").message).toMatch(/, but \w+ does not meet that\.$/);
  });
});

describe("a payload", () => {
  it.each<[Sketch, string, string]>([
    [{ data: "{" }, "UNREADABLE_PAYLOAD", "the payload cannot be read. The payload is not valid JSON."],
    [{ data: "{}", datacontenttype: "image/png" }, "UNREADABLE_PAYLOAD", "The payload is binary"],
    [{ data: "<a/>", datacontenttype: "text/xml" }, "FILTER_MISMATCH", "is text, which has no fields"],
    [{ data: '{"a":1}', datacontenttype: FORM }, "FILTER_MISMATCH", "says that it is a form"],
    [{}, "FILTER_MISMATCH", "the event has no payload"],
  ])("without fields is named: %j", (sketch, reason, text) => {
    expect(explain("data.a = 1", stored(sketch))).toEqual({
      reason,
      message: expect.stringContaining(text) as string,
    });
  });

  it("is not blamed if an attribute fails too", () => {
    expect(explain("data.a = 1 AND subject:*", stored({ data: "{" })).reason).toBe("FILTER_MISMATCH");
  });

  it("that was erased is not compared", () => {
    expect(explain("data.a = 1", toErased(stored({ data: '{"a":1}' }), 1)).reason).toBe("EVENT_ERASED");
  });
});

it.each<[Sketch, string, string]>([
  [{ type: "b", extensions: { tenant: "acme" } }, "PRIVATE_TYPE", 'The type "b" is private'],
  [{ type: "a", extensions: { tenant: "Acme" } }, "OTHER_TENANT", `the event's tenant is "Acme".`],
  [{ type: "a", extensions: { tenant: " acme" } }, "NO_TENANT", '" acme", which is not a valid id'],
  [{ type: "a" }, "NO_TENANT", "has no tenant attribute"],
])("a tenant's subscription does not get %j", (sketch, reason, text) => {
  expect(explain("", stored(sketch), OF_ACME)).toEqual({
    reason,
    message: expect.stringContaining(text) as string,
  });
});

it("Weir's own events belong to no tenant", () => {
  expect(explain("", { ...stored({}), principal: WEIR_PRINCIPAL }, OF_ACME).message).toContain("Weir's own");
});

it.each<[string, Partial<Circumstances>, string, string]>([
  ["", { isLater: true }, "LATER_SUBSCRIPTION", "would send it."],
  ["subject:*", { isLater: true }, "LATER_SUBSCRIPTION", "would not send it either. The filter requires"],
  ["", { isLater: true, mayBePurged: true }, "DELIVERY_REMOVED", "retention"],
  ["subject:*", { mayBePurged: true }, "FILTER_MISMATCH", "subject is missing"],
  [
    "",
    { mayBePurged: true, unsuccessful: "NONE", isChanged: true },
    "DELIVERY_REMOVED",
    "If it had a delivery",
  ],
  [
    "",
    { mayBePurged: true, unsuccessful: "NONE", isLater: true },
    "DELIVERY_REMOVED",
    "If it had a delivery",
  ],
  ["subject:*", { mayBePurged: true, unsuccessful: "EXPIRED" }, "DELIVERY_REMOVED", "failed (EXPIRED)"],
  ["", { isChanged: true }, "MATCHES_NOW", "the filter was different"],
])("the filter %j with %j gives %s", (filter, circumstances, reason, text) => {
  expect(explain(filter, stored({}), circumstances)).toEqual({
    reason,
    message: expect.stringContaining(text) as string,
  });
});

describe("for any filter and event", () => {
  const word = fc.constantFrom("a", "ab", "1", "b");
  const condition = fc.oneof(
    fc
      .tuple(
        fc.constantFrom(
          "type",
          "subject",
          "ext.x",
          "data.x",
          "data.x.x",
          "data.x[*]",
          "data.x[1]",
          "data[*].x",
        ),
        fc.constantFrom(' = "$"', ' = "$*"', ' != "$"', ' > "$"', ":*"),
        word,
      )
      .map(([field, form, text]) => field + form.replace("$", text)),
    fc.constantFrom("data.x = 1", "data.x[*] > 0", "data.x = null", "data.x != true", "ext.x < 2", "ab", "1"),
    fc.constantFrom("tags:a", "tags:*", "time:*", "severity > INFO", "partition = 3", "offset < 5"),
  );
  const { filter } = fc.letrec<{ filter: string }>((tie) => ({
    filter: fc.oneof(
      { maxDepth: 3 },
      condition,
      tie("filter").map((each) => `NOT (${each})`),
      fc
        .tuple(tie("filter"), fc.constantFrom("AND", "OR"), tie("filter"))
        .map(([a, op, b]) => `(${a}) ${op} (${b})`),
    ),
  }));
  const scalar = fc.oneof(word, fc.constantFrom(0, 1, true, null));
  const member = fc.record({ x: fc.oneof(scalar, fc.array(scalar), fc.record({ x: scalar })) });
  const event = fc
    .record(
      {
        type: word,
        subject: word,
        extensions: fc.record(
          { x: word, tags: word, tenant: fc.constantFrom("acme", "other", "") },
          { requiredKeys: [] },
        ),
        datacontenttype: fc.constantFrom("application/json", "application/json", "text/plain", "image/png"),
        data: fc.oneof(
          fc.oneof(member, fc.array(member), scalar).map((each) => JSON.stringify(each)),
          fc.constant("{"),
        ),
      },
      { requiredKeys: ["type"] },
    )
    .map(stored);

  it("the reason agrees with the matcher", async () => {
    const reasons = new Set<string>();
    const property = fc.property(filter, event, fc.boolean(), (text, each, isTenants) => {
      const { reason } = explain(text, each, isTenants ? OF_ACME : {});
      const isHidden =
        isTenants && (each.event.extensions.get("tenant") !== "acme" || each.event.type !== "a");
      const isMatched = createMatcher([[prepareFilter(filterOf(text)), 1]])(examine(each)).length === 1;
      reasons.add(reason);
      expect(reason === "MATCHES_NOW").toBe(isMatched && !isHidden);
      expect(/TENANT|PRIVATE/.test(reason)).toBe(isHidden);
    });
    await fc.assert(property, { seed: 1, numRuns: 2_000 });
    expect(reasons).toEqual(
      new Set([
        "MATCHES_NOW",
        "OTHER_TYPE",
        "FILTER_MISMATCH",
        "UNREADABLE_PAYLOAD",
        "PRIVATE_TYPE",
        "NO_TENANT",
        "OTHER_TENANT",
      ]),
    );
  });

  it("the event meets none of the named alternatives, and every matching event meets one", async () => {
    const property = fc.property(filter, fc.array(event, { minLength: 8, maxLength: 8 }), (text, sample) => {
      const [tree, events] = [filterOf(text)!, sample.map((each) => examine(each))];
      const matching = events.filter((each) => createMatcher([[prepareFilter(tree), 1]])(each).length === 1);
      for (const missed of events.filter((each) => !matching.includes(each))) {
        const alternatives = findUnmet(tree, missed)!.map((each) => createEvaluator(toFilter(each)));
        expect(alternatives.some((meets) => meets(missed, 0))).toBe(false);
        expect(matching.every((each) => alternatives.some((meets) => meets(each, 0)))).toBe(true);
      }
    });
    await fc.assert(property, { seed: 1, numRuns: 400 });
  });
});
