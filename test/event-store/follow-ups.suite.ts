import { randomUUID } from "node:crypto";
import { beforeAll, expect, test, vi } from "vitest";

import { findOverdue } from "#core/expectations/follow-ups.ts";
import { type Match, parseMatch } from "#core/expectations/match.ts";
import { filterOf } from "#core/testing/event-sketch.ts";

import { commit, erase, type StoreUnderTest } from "../support/event-store/fixture.ts";

const MINUTE = 60_000;

interface Sketch {
  /** Default: "created". */
  readonly type?: string;
  readonly subject?: string;
  readonly json?: string;
  readonly ext?: Readonly<Record<string, string>>;
  /** Its time, in minutes from its arrival. */
  readonly at?: number;
  readonly id?: string;
  readonly hasOtherSource?: boolean;
  readonly isErased?: boolean;
  readonly principal?: string;
}

const paid = (sketch: Sketch): Sketch => ({ type: "paid", ...sketch });

/** Tests the search for the follow-ups of expectations. */
export function testFollowUps(subject: StoreUnderTest): void {
  beforeAll(() => subject.clear());

  /** Stores the events under a new source, and returns a verdict for each of the type "created". */
  async function judge(match: string, sketches: readonly Sketch[], expected = "paid"): Promise<string[]> {
    const [source, now] = [`/${randomUUID()}`, Date.now()];
    const stored = await commit(
      subject,
      sketches.map(
        (
          { type = "created", subject, json, ext = {}, at = 0, id, hasOtherSource, principal = "alice" },
          index,
        ) => ({
          source: hasOtherSource ? `${source}/other` : source,
          id: id ?? `e${index}`,
          type,
          subject,
          principal,
          time: new Date(now + at * MINUTE).toISOString(),
          extensions: new Map(
            Object.entries(ext).map(([name, value]) => [name, value.replace("OWN", source)]),
          ),
          ...(json !== undefined && { datacontenttype: "application/json", data: Buffer.from(json) }),
          topic: source.slice(1),
          offset: BigInt(index),
        }),
      ),
    );
    const erased = stored.filter((_, index) => sketches[index]!.isErased);
    if (erased.length > 0) await erase(subject, erased, now);
    const expectation = {
      selection: filterOf(`source = "${source}" type = created`),
      filter: filterOf(`source = "${source}*" type = ${expected}`),
      match: parseMatch(match) as Match,
    };
    const firsts = stored.filter(({ event }) => event.type === "created");
    const overdue = await findOverdue(subject.store, expectation, firsts);
    return firsts.map((each) => overdue.get(each) ?? "followed");
  }

  test.each<[string, string, Sketch[], string]>([
    [
      "a follow-up has the subject and matches the filter",
      "subject",
      [
        { subject: "a" },
        { subject: "b" },
        { subject: "c" },
        {},
        paid({ subject: "a" }),
        { type: "sent", subject: "b" },
        paid({}),
      ],
      "followed NO_FOLLOW_UP NO_FOLLOW_UP NO_VALUE",
    ],
    [
      "another source's clock may be a minute behind, but last month's payment does not count",
      "subject",
      [
        { subject: "a" },
        { subject: "b" },
        paid({ subject: "a", at: -1, hasOtherSource: true }),
        paid({ subject: "b", at: -43_200, hasOtherSource: true }),
      ],
      "followed NO_FOLLOW_UP",
    ],
    [
      "within one source, a follow-up may be four seconds early, but the end of the previous run does not count",
      "subject",
      [
        { subject: "a" },
        { subject: "b" },
        paid({ subject: "a", at: -4 / 60 }),
        paid({ subject: "b", at: -1.5 }),
      ],
      "followed NO_FOLLOW_UP",
    ],
    [
      "one tenant's payment does not settle another tenant's invoice",
      "subject",
      [
        { subject: "a", ext: { tenant: "acme" } },
        { subject: "a", ext: { tenant: "globex" } },
        paid({ subject: "a", ext: { tenant: "acme" } }),
      ],
      "followed NO_FOLLOW_UP",
    ],
    [
      "a follow-up needs no tenant",
      "subject",
      [{ subject: "a", ext: { tenant: "acme" } }, paid({ subject: "a" })],
      "followed",
    ],
    [
      "a first event needs no tenant",
      "subject",
      [{ subject: "a" }, paid({ subject: "a", ext: { tenant: "acme" } })],
      "followed",
    ],
    [
      "a match by cause ignores tenants",
      "cause",
      [{ id: "a", ext: { tenant: "acme" } }, paid({ ext: { causationid: "a", tenant: "globex" } })],
      "followed",
    ],
    [
      "one follow-up serves every earlier event, and no later one",
      "subject",
      [-30, -20, -5].map((at): Sketch => ({ subject: "a", at })).concat(paid({ subject: "a", at: -10 })),
      "followed followed NO_FOLLOW_UP",
    ],
    [
      "an event that is dated in the future can be followed at once",
      "subject",
      [{ subject: "a", at: 4 }, paid({ subject: "a" })],
      "followed",
    ],
    [
      "values are literal",
      "subject",
      [
        ...["a*", "A b", `"q' OR type = paid`, "x\\"].map((subject) => ({ subject })),
        ...["abc", "a b", `"q' OR type = paid`, "x\\"].map((subject) => paid({ subject })),
      ],
      "NO_FOLLOW_UP NO_FOLLOW_UP followed followed",
    ],
    [
      "a number equals its plain text, however large it is",
      "data.n",
      [
        ...["17", '"18"', "1.50", '"019"', "9007199254740993", "9007199254740995", "null", "{}", '""'].map(
          (n) => ({ json: `{"n":${n}}` }),
        ),
        ...['"17"', "18", "15e-1", "19", "9007199254740992", '"9007199254740995"', "null", '""'].map((n) =>
          paid({ json: `{"n":${n}}` }),
        ),
      ],
      "followed followed followed NO_FOLLOW_UP NO_FOLLOW_UP followed NO_VALUE NO_VALUE NO_VALUE",
    ],
    [
      "each event has its own field, and a follow-up can list several values",
      "subject=data.invoices[*].id",
      [
        { subject: "1" },
        { subject: "b" },
        { subject: "c" },
        paid({ subject: "c", json: '{"invoices":[{"id":1},{"id":"b"}]}' }),
      ],
      "followed followed NO_FOLLOW_UP",
    ],
    [
      "a cause is named by its id, and by its source if that is given, whatever the times are",
      "cause",
      [
        { id: "a" },
        { id: "b" },
        { id: "c" },
        paid({ ext: { causationid: "a", weircausationsource: "OWN" }, at: -600 }),
        paid({ ext: { causationid: "b" } }),
        paid({ ext: { causationid: "c", weircausationsource: "/other" } }),
      ],
      "followed followed NO_FOLLOW_UP",
    ],
    [
      "an event with the same id and another time can follow",
      "id",
      [{ id: "a", at: -1 }, paid({ id: "a" })],
      "followed",
    ],
    [
      "an erased follow-up has lost its subject",
      "subject",
      [{ subject: "a" }, paid({ subject: "a", isErased: true })],
      "NO_FOLLOW_UP",
    ],
  ])("%s", async (_, match, sketches, verdicts) => {
    expect((await judge(match, sketches)).join(" ")).toBe(verdicts);
  });

  test("an event does not follow itself, and the last of a series has no follow-up", async () => {
    const series = [{ subject: "alone" }, { subject: "a", at: -1 }, { subject: "a" }, { subject: "a" }];
    expect(await judge("subject", series, "created")).toEqual([
      "NO_FOLLOW_UP",
      "followed",
      "followed",
      "NO_FOLLOW_UP",
    ]);
  });

  test("Weir's failure event is a follow-up only if the filter names Weir's own events", async () => {
    const events = [
      { id: "a" },
      { id: "b" },
      { type: "weir.subscription.event_failed", principal: "weir:system", ext: { causationid: "a" } },
      { type: "import.failed", ext: { causationid: "b" } },
    ];
    expect(await judge("cause", events, "*failed")).toEqual(["NO_FOLLOW_UP", "followed"]);
    expect(await judge("cause", events, "weir.*failed")).toEqual(["followed", "NO_FOLLOW_UP"]);
  });

  test("a value with many follow-ups hides no other, and is not read to its end", async () => {
    const subjects = Array.from({ length: 130 }, (_, n) => `s${n}`);
    using search = vi.spyOn(subject.store, "export");
    const verdicts = await judge("subject", [
      ...subjects.map((each) => ({ subject: each, at: -10 })),
      ...subjects.slice(1).map((each) => paid({ subject: each, at: -5 })),
      ...Array.from({ length: 800 }, () => paid({ subject: "s1" })),
    ]);
    expect(verdicts).toEqual(subjects.map((_, n) => (n === 0 ? "NO_FOLLOW_UP" : "followed")));
    expect(search.mock.calls.length).toBeLessThanOrEqual(4);
  });
}
