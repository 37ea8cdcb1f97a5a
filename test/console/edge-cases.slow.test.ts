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

it("lists events of the years 0001 and 9999, and zooms in on either end", async () => {
  await using db = openDatabase(suite.weir.databaseUrl);
  const events = EXTREME_TIMES.map((time, index) => sketchEvent({ offset: BigInt(index), time }));
  await transaction(db, await createEventStore(db).write([{ events, logSince: "-infinity" }]));
  for (const isFirst of [true, false]) {
    const page = await suite.open("events?from=all");
    const chart = page.locator(".u-over");
    const { width } = (await chart.boundingBox())!;
    await screenshot(page, "events-extreme-times");
    await chart.click({ position: { x: isFirst ? 1 : width - 2, y: 20 } });
    await expect.poll(() => new URL(page.url()).searchParams.get("from")).not.toBe("all");
    await page.reload();
    const time = isFirst ? "0001-01-01T00:00:00.000Z" : "9999-12-31T23:59:59.999Z";
    await page.locator(`time[datetime="${time}"]`).first().waitFor();
    expect(await page.getByRole("alert").count()).toBe(0);
  }
});
