import { randomUUID } from "node:crypto";
import { expect, test } from "vitest";

import { type TypeQuery } from "#core/store/search.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";

import { commit, type StoreUnderTest } from "../support/event-store/fixture.ts";

const DAY_MS = 86_400_000;

/** Tests `EventSearch.listTypes`. */
export function testTypes(subject: StoreUnderTest): void {
  test("every stored type is listed in byte order, with its count since a day", async () => {
    await subject.clear();
    const topic = `events-${randomUUID()}`;
    const today = Math.floor(Date.now() / DAY_MS) * DAY_MS;
    const times = {
      b: [today, today, today - 1],
      "a%": [today - 1],
      "😀": [today],
      Ab: [today],
      ｚ: [today],
    };
    await commit(
      subject,
      Object.entries(times)
        .flatMap(([type, all]) => all.map((ms) => ({ type, time: new Date(ms).toISOString() })))
        .map((sketch, offset) => ({ ...sketch, topic, offset: BigInt(offset) })),
    );
    const list = async (query: Partial<TypeQuery>): Promise<string> => {
      const all = {
        visibility: ALL_EVENTS,
        after: "",
        containing: "",
        limit: 9,
        since: BigInt(today) * 1_000n,
      };
      return [...(await subject.store.listTypes({ ...all, ...query }))]
        .map((each) => each.join("="))
        .join(" ");
    };
    expect(await list({})).toBe("Ab=1 a%=0 b=2 ｚ=1 😀=1");
    expect(await list({ after: "Ab", limit: 2 })).toBe("a%=0 b=2");
    expect(await list({ containing: "B" })).toBe("Ab=1 b=2");
    expect(await list({ containing: "%" })).toBe("a%=0");
    expect(await list({ among: ["b", "absent"] })).toBe("b=2");
    expect(await list({ among: [] })).toBe("");
  });
}
