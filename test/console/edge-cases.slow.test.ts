import { expect, it } from "vitest";

import { createEventStore } from "#event-store/postgres/index.ts";
import { reportFaults } from "#postgres/consumers/worker-faults.ts";
import { transaction } from "#postgres/db/tx.ts";

import { EXTREME_TIMES } from "../event-store/times.ts";
import { openDatabase, sketchEvent } from "../postgres/fixture.ts";
import { screenshot, useConsole } from "./support.ts";

const suite = useConsole({ workers: false });

it("the overview shows work that has stopped, with what to do", async () => {
  await using db = openDatabase(suite.weir.databaseUrl);
  const page = await suite.open("");
  const message = "retention: view january depends on table events.event_2020_01. Drop what depends on it.";
  await reportFaults(db, "worker", [{ role: "maintain", message }]);
  await expect
    .poll(() => page.getByRole("alert").allTextContents(), { timeout: 60_000 })
    .toEqual([`A task of the maintain role keeps failing. ${message}`]);
  await screenshot(page, "overview-stopped");
});

it("lists events of the years 0001 and 9999, with their histogram", async () => {
  await using db = openDatabase(suite.weir.databaseUrl);
  const events = EXTREME_TIMES.map((time, index) => sketchEvent({ offset: BigInt(index), time }));
  await transaction(db, await createEventStore(db).write([{ events, logSince: "-infinity" }]));
  const page = await suite.open("events?from=all");
  await page.locator(".u-over").waitFor();
  // The browser is in Berlin.
  for (const time of ["0001-01-01 00:53:00", "10000-01-01 00:59:59"])
    await page.getByText(time).first().waitFor();
  expect(await page.getByRole("alert").count()).toBe(0);
  await screenshot(page, "events-extreme-times");
});
