/** @module-tag both-logs */
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { expect, test } from "vitest";

import { RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";

import { runInProcess } from "../support/cli/command.ts";
import { startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { sql } from "../support/server/poison.ts";

test("an erasure, a redrive and a recovery say why they make no progress", async () => {
  await using fixture = await startDeliveryFixture({ workers: false });
  const { weir, clients } = fixture;
  const { name: subscription } = await fixture.pull();
  await clients.erasures.startErasure({ filter: "id = 1", dryRun: false, cancelDeliveries: true });
  await clients.deadLetters.startRedrive({ dryRun: false });
  await clients.deliveries.recoverDeliveries({
    subscription,
    mode: RecoveryMode.ALL,
    since: timestampFromMs(0),
    dryRun: false,
  });
  const reasons = async () => [
    (await clients.erasures.listErasures({})).erasures[0]!.waitingFor,
    (await clients.deadLetters.listRedrives({})).redrives[0]!.waitingFor,
    (await clients.deliveries.listRecoveries({ parent: subscription })).recoveries[0]!.waitingFor,
  ];
  const leaseFor = async (time: string) => {
    for (const table of ["admin.erasure", "admin.redrive"])
      await sql(weir, `update ${table} set owner = 'a', epoch = 1, lease_until = now() + $1::interval`, [
        time,
      ]);
  };
  const earlier = "updated_at = now() - interval '1 min'";
  for (const table of ["admin.erasure", "admin.redrive"]) await sql(weir, `update ${table} set ${earlier}`);
  await sql(weir, `update delivery.recovery set ${earlier}`);

  await leaseFor("1 hour");
  expect((await reasons()).slice(0, 2)).toEqual(
    Array(2).fill(expect.stringMatching(/^Its worker is waiting/)),
  );

  await leaseFor("-1 s");
  await sql(weir, "update admin.erasure set waiting_for = 'What its worker noted before it died.'");
  expect(await reasons()).toEqual(
    ["maintain", "redrive", "deliver"].map(
      (role) => expect.stringContaining(`No worker with the ${role} role`) as string,
    ),
  );
  for (const command of [
    ["erasures", "get", "1"],
    ["dead-letters", "redrives"],
    ["deliveries", "recoveries", subscription],
  ]) {
    const { stdout } = await runInProcess([...command, "--url", weir.baseUrl, "--token", await weir.token()]);
    expect(stdout).toContain("No worker with the");
  }
});
