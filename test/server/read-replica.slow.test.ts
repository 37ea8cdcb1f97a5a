import { expect, test } from "vitest";

import { createProxy } from "../support/postgres/fixture.ts";
import { createEmptyDatabase } from "../support/database.ts";
import { startWeir } from "../support/weir.ts";

test(
  "errors name the read replica if it lacks the tables or is unavailable",
  { timeout: 120_000 },
  async () => {
    await using empty = await createEmptyDatabase();
    await using proxy = await createProxy(empty.url);
    await using weir = await startWeir({ env: { WEIR_READ_DATABASE_URL: proxy.url }, until: "listening" });
    const token = await weir.token();
    const search = async (): Promise<string> => {
      const response = await fetch(`${weir.baseUrl}/weir.v1.SearchService/SearchEvents`, {
        method: "POST",
        headers: { authorization: `Bearer ${token}`, "content-type": "application/json" },
        body: "{}",
      });
      return response.text();
    };
    await expect
      .poll(search)
      .toMatch(/the read replica lacks 0001\S+, 0002\S+ and \d+ more: check that WEIR_READ_DATABASE_URL/);

    await proxy.cut();
    const unavailable = "The read replica (WEIR_READ_DATABASE_URL) is unavailable";
    await expect.poll(search).toContain(unavailable);
    await expect
      .poll(async () => (await fetch(`${weir.baseUrl}/readyz?service=weir.v1.SearchService`)).text())
      .toContain(unavailable);
    const tail = await fetch(`${weir.baseUrl}/weir.v1.TailService/TailEvents`, {
      method: "POST",
      headers: { authorization: `Bearer ${token}`, "content-type": "application/connect+json" },
      // An empty request in Connect's envelope.
      body: "\0\0\0\0\x02{}",
    });
    expect(await tail.text()).toContain(unavailable);
  },
);
