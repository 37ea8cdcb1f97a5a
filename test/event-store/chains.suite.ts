import { randomUUID } from "node:crypto";
import { beforeAll, expect, test } from "vitest";

import { newCorrelationId } from "#core/journey/causes.ts";
import { findChain } from "#core/journey/chain.ts";
import { createLinks } from "#core/journey/links.ts";
import { ALL_EVENTS, type FullVisibility } from "#core/tenants/visibility.ts";

import { commit, erase, type StoreUnderTest } from "../support/event-store/fixture.ts";

/** An event, written as "source:id", and its extensions. */
type Sketch = readonly [name: string, extensions?: Readonly<Record<string, string>>];

function identityOf(name: string) {
  const [source, id] = name.split(":") as [string, string];
  return { source, id };
}

/** The extensions that the SDK sets, in the chain that began with `first`. */
function after(cause: string, first = cause) {
  const { source, id } = identityOf(cause);
  return { causationid: id, weircausationsource: source, correlationid: newCorrelationId(identityOf(first)) };
}

/** Events of which each causes the next. */
function line(source: string, length: number): Sketch[] {
  return Array.from({ length }, (_, at) => [
    `${source}:${at}`,
    at === 0 ? {} : after(`${source}:${at - 1}`, `${source}:0`),
  ]);
}

/** One event with many effects. */
function fan(source: string, length: number): Sketch[] {
  const first = `${source}:first`;
  return [[first], ...Array.from({ length }, (_, at): Sketch => [`${source}:e${at}`, after(first)])];
}

const EVENTS: readonly Sketch[] = [
  ["shop:1", { tenant: "acme" }],
  ["billing:1", after("shop:1")],
  ["depot:1", after("shop:1")],
  ["mail:1", { ...after("billing:1", "shop:1"), tenant: "acme" }],
  ["other:unique"],
  ["other:effect", { causationid: "unique", correlationid: "session" }],
  ["other:2", { causationid: "2", correlationid: "session" }],
  ["other:correlated", { causationid: "2", correlationid: "session" }],
  ["other:ambiguous", { causationid: "0" }],
  ["loop:a", after("loop:b", "loop:a")],
  ["loop:b", after("loop:a")],
  ["twice:a"],
  ["twice:a"],
  ["twice:b", after("twice:a")],
  ...line("expired", 5).toSpliced(2, 1),
  ...line("erased", 4),
  ...line("long", 53),
  ...fan("full", 100),
  ...fan("wide", 151),
];

/** Tests `findChain` on the store's searches and lookups. */
export function testChains(subject: StoreUnderTest): void {
  beforeAll(async () => {
    await subject.clear();
    const [topic, now] = [`events-${randomUUID()}`, Date.now()];
    const stored = await commit(
      subject,
      EVENTS.map(([name, extensions = {}], at) => ({
        ...identityOf(name),
        type: "step",
        topic,
        offset: BigInt(at),
        time: new Date(now + at).toISOString(),
        extensions: new Map(Object.entries(extensions).toSorted(([a], [b]) => a.localeCompare(b))),
      })),
    );
    await erase(subject, [stored[EVENTS.findIndex(([name]) => name === "erased:2")]!], now);
  });

  /** In `tree`, each ">" is one level, and "?" marks an unattached event. */
  async function chainOf(name: string, visibility: FullVisibility = ALL_EVENTS) {
    const [start] = await subject.store.findByName(identityOf(name), 1, visibility);
    const { events, ...rest } = await findChain(createLinks(subject.store, visibility), start!.event);
    const lines = events.map(
      ({ event: { event }, depth, unattached }) =>
        `${unattached ? "?" : ""}${">".repeat(depth)}${event.source}:${event.id}`,
    );
    return { ...rest, tree: lines.join(" "), length: events.length };
  }

  test("a chain has what was found when the time ran out, and says so", async () => {
    const [start] = await subject.store.findByName(identityOf("long:52"), 1, ALL_EVENTS);
    let steps = 0;
    const chain = await findChain(createLinks(subject.store, ALL_EVENTS), start!.event, () => ++steps < 3);
    expect(chain.events.map(({ event: { event } }) => event.id)).toEqual(["49", "50", "51", "52"]);
    expect(chain).toMatchObject({ truncated: true, notes: [expect.stringContaining("Time ran out")] });
  });

  test.each([
    ["all effects, although they share an id", "shop:1", "shop:1 >billing:1 >>mail:1 >depot:1", ""],
    [
      "causes and effects, but no other branch",
      "billing:1",
      "shop:1 >billing:1 >>mail:1",
      "shop:1 has other effects",
    ],
    ["an effect that names only a unique id", "other:unique", "other:unique >other:effect", ""],
    ["a cause that the correlation id singles out", "other:correlated", "other:2 >other:correlated", ""],
    ["no cause for an ambiguous id", "other:ambiguous", "other:ambiguous", "Several events have the id"],
    ["each event of a loop once", "loop:a", "loop:b >loop:a", "form a loop"],
    ["one of two causes with the same name", "twice:b", "twice:a >twice:b", "Several events have the name"],
    [
      "what follows an expired link",
      "expired:1",
      "expired:0 >expired:1 ?expired:3 ?>expired:4",
      "expired:2 was not found",
    ],
    [
      "what precedes an expired link",
      "expired:4",
      "expired:3 >expired:4 ?expired:0 ?>expired:1",
      "expired:2 was not found",
    ],
    [
      "what follows an erased link",
      "erased:1",
      "erased:0 >erased:1 ?erased:2 ?>erased:3",
      "erased:2 was erased",
    ],
    [
      "what precedes an erased link",
      "erased:2",
      "erased:2 >erased:3 ?erased:0 ?>erased:1",
      "erased:2 was erased",
    ],
  ])("a chain has %s", async (_, name, tree, note) => {
    const notes = [note].filter(Boolean).map((text) => expect.stringContaining(text));
    expect(await chainOf(name)).toMatchObject({ tree, notes, truncated: false });
  });

  test.each([
    ["long:51", 52, "50 causes"],
    ["wide:first", 101, "100 effects"],
    ["wide:e0", 2, "150 events"],
  ])("the chain of %s ends at its limit, and says so", async (name, length, note) => {
    expect(await chainOf(name)).toMatchObject({
      length,
      truncated: true,
      notes: expect.arrayContaining([expect.stringContaining(note)]),
    });
  });

  test("a chain with exactly 100 effects is complete", async () => {
    expect(await chainOf("full:first")).toMatchObject({ length: 101, truncated: false, notes: [] });
  });

  test("an event that a tenant cannot see is a missing link", async () => {
    expect(await chainOf("shop:1", { tenant: "acme", publicTypes: new Set(["step"]) })).toMatchObject({
      tree: "shop:1 ?mail:1",
      notes: [expect.stringContaining("was not found")],
    });
  });
}
