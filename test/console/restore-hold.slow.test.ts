import { expect, it } from "vitest";

import { holdRestored, releaseRestored } from "../../server/restores/restore.ts";
import { openDatabase } from "../postgres/fixture.ts";
import { createClients } from "../server/clients.ts";
import { button, expectText } from "./admin.ts";
import { screenshot, useConsole } from "./support.ts";

const suite = useConsole({ workers: false });

it("shows the hold after a restore to the operator, and maintenance to a tenant, whose link works afterwards", async () => {
  await using db = openDatabase(suite.weir.databaseUrl);
  const { tenants } = createClients(suite.weir.baseUrl, await suite.weir.token());
  const { portalUrl } = await tenants.createTenantToken({ parent: "tenants/acme" });
  await holdRestored(db, []);

  const overview = await suite.open("");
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
