import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";

import { createWeirAdminClient, Provider } from "../../sdk/admin.ts";
import { untilConsuming } from "../sdk/running-consumer.ts";
import { startWeir } from "../support/weir.ts";
import { runCli } from "./status.ts";

const soon = { timeout: 30_000, interval: 100 };

test("a source that only rejects is a note and no failure, and junk to a healthy one is not even that", async () => {
  await using weir = await startWeir({
    workers: true,
    env: { WEIR_SECRET_KEYS: randomBytes(32).toString("base64") },
  });
  await untilConsuming(weir);
  const { sources } = createWeirAdminClient({ baseUrl: weir.baseUrl, token: await weir.token() });
  const scheme = { provider: Provider.TOKEN, header: "X-Token" };
  for (const sourceId of ["healthy", "mistyped", "unused"])
    await sources.createSource({ sourceId, source: { scheme }, secret: "right" });
  for (const [id, token] of [
    ["healthy", "right"],
    ["healthy", "junk"],
    ["mistyped", "wrong"],
  ] as const)
    await fetch(`${weir.baseUrl}/v1/inbound/${id}`, {
      method: "POST",
      body: "{}",
      headers: { "x-token": token },
    });
  const counts = async () =>
    (await sources.listSources({})).sources.map(
      ({ health }) => `${health?.acceptedCount}/${health?.rejectedCount}`,
    );
  await expect.poll(counts, soon).toEqual(["1/1", "0/1", "0/0"]);

  await expect.poll(() => runCli(weir, "status"), soon).toMatchObject({ code: 0 });
  const { stdout } = await runCli(weir, "status");
  expect(stdout.split("\n").filter((line) => /^(other )?sources/.test(line))).toEqual([
    expect.stringMatching(
      /^sources\/mistyped +note +only rejects .*SIGNATURE_MISMATCH.*: weir sources rejections sources\/mistyped$/,
    ),
    expect.stringMatching(/^other sources +ok +2 without problems$/),
  ]);

  expect(await runCli(weir, "status", "--token", await weir.token({ scope: "admin.read" }))).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/^sources +skipped .*sources\.read/m),
  });
}, 90_000);
