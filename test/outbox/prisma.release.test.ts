import { expect, test } from "vitest";

import { installPackedSdk } from "../support/sdk/installed.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { createApplication } from "../support/outbox/application.ts";

// sdk.test.ts covers Prisma 7, with the other libraries that this repository installs.

const PROGRAM = `
import { defineContract, postgres18, postgresDriver } from "@prisma/orm-postgres/contract-builder";
import postgres from "@prisma/orm-postgres/runtime";
import { createOutbox, markHandled } from "@weir/sdk/outbox";

const contract = defineContract({ requiredCapabilities: [...postgres18, ...postgresDriver] });
const db = postgres({ contract, url: process.env.DATABASE_URL! });
const received = { source: "/shop", id: "1", extensions: {} };
const event = { type: "billed", source: "/billing", subject: "it's $1", data: { total: 1 } };

for (const fails of [true, false, false]) {
  const outcome = db.transaction(async (tx) => {
    const isFirst = await markHandled(tx, "billing", received);
    if (isFirst) {
      await createOutbox().record(tx, event);
      await createOutbox().recordAll(tx, [{ ...event, subject: "a" }, { ...event, subject: "b" }]);
    }
    if (fails) throw new Error("Roll back");
    return isFirst;
  });
  console.log(await outcome.then(String, String));
}
console.log(await createOutbox().record(db as never, event).catch(String));
await db.close();
`;

test(
  "a transaction of Prisma 8 compiles, commits and rolls back, and its client is rejected",
  { timeout: INSTALL_MS },
  async () => {
    using project = await installPackedSdk(["@prisma/orm-postgres@8.0.1"]);
    await using shop = await createApplication();
    await shop.owner.query(`grant execute on function weir.mark_handled to ${shop.appRole}`);
    project.write("billing.ts", PROGRAM);
    const output = await project.run("node", ["billing.ts"], { DATABASE_URL: shop.appUrl });
    expect(output.trim().split("\n")).toEqual([
      "Error: Roll back",
      "true",
      "false",
      expect.stringContaining("not a pool: pass the argument of db.transaction()"),
    ]);
    expect(await shop.takeEntries()).toMatchObject([
      { subject: "it's $1", data: { total: 1 } },
      { subject: "a" },
      { subject: "b" },
    ]);
    await project.run("tsc", [
      "--noEmit",
      "--strict",
      "--skipLibCheck",
      "--module",
      "nodenext",
      "--types",
      "node",
      "billing.ts",
    ]);
  },
);
