import { expect, it } from "vitest";

import { createEventStore } from "#event-store/postgres/index.ts";
import { reportFaults } from "#postgres/consumers/worker-faults.ts";
import { transaction } from "#postgres/db/tx.ts";

import { holdRestored, releaseRestored } from "../../commands/restores/restore.ts";
import { EXTREME_TIMES } from "../support/event-store/filter-values.ts";
import { openDatabase, sketchEvent } from "../support/postgres/fixture.ts";
import { createClients } from "../support/server/clients.ts";
import { button, expectText } from "../support/console/admin.ts";
import { screenshot, useConsole } from "../support/console/fixture.ts";

const suite = useConsole({ workers: false });

it("the overview shows work that has stopped, with what to do", async () => {
  await using db = openDatabase(suite.weir.databaseUrl);
  const page = await suite.open("", { pollsOften: true });
  const message = "retention: view january depends on table events.event_2020_01. Drop what depends on it.";
  await reportFaults(db, "worker", [{ role: "maintain", message }]);
  await expect
    .poll(() => page.getByRole("alert").allTextContents(), { timeout: 60_000 })
    .toEqual([
      `A task of the maintain role keeps failing. Last error: ${message} The workers' log has each failure.`,
    ]);
  await screenshot(page, "overview-stopped");
});

it("lists events of the years 0001 and 9999, with their histogram", async () => {
  await using db = openDatabase(suite.weir.databaseUrl);
  const events = EXTREME_TIMES.map((time, index) => sketchEvent({ offset: BigInt(index), time }));
  await transaction(db, await createEventStore(db).write([{ events, logSince: "-infinity" }]));
  const page = await suite.open("events?from=all");
  await page.locator(".u-over").waitFor();
  // The browser is in Berlin, whose local mean time was 53 minutes and 28 seconds ahead of UTC.
  for (const time of ["0001-01-01 00:53:28", "10000-01-01 00:59:59"])
    await page.getByText(time).first().waitFor();
  expect(await page.getByRole("alert").count()).toBe(0);
  await screenshot(page, "events-extreme-times");
});

it("shows the hold after a restore to the operator, and maintenance to a tenant, whose link works afterwards", async () => {
  await using db = openDatabase(suite.weir.databaseUrl);
  const { tenants } = createClients(suite.weir.baseUrl, await suite.weir.token());
  const { portalUrl } = await tenants.createTenantToken({ parent: "tenants/acme" });
  await holdRestored(db, []);

  const overview = await suite.open("", { pollsOften: true });
  await expectText(overview, "restore --release");
  await screenshot(overview, "overview-restore-hold");
  const portal = await suite.visit(portalUrl);
  await expectText(portal, "Access is paused for maintenance");
  await screenshot(portal, "portal-restore-hold");

  await releaseRestored(db);
  await button(portal, "Retry").click();
  await portal.getByRole("heading", { name: "Endpoints" }).first().waitFor();
  await expect.poll(() => overview.getByText("on hold").count(), { timeout: 60_000 }).toBe(0);
});
