/** @module-tag kafka */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { createConnectTransport } from "@connectrpc/connect-web";
import { expect, test } from "vitest";

import { createWeirClient } from "../../sdk/index.ts";
import { runWithEnv, startCommand } from "../support/cli/command.ts";
import { runCli } from "../support/cli/status.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { application, endpoint, startSvixServer, SVIX_TOKEN } from "../support/deliveries/svix-server.ts";
import { startConsuming } from "../support/sdk/consuming.ts";
import { hasHistory } from "../support/repository.ts";
import { install } from "./installation.ts";

// This CLI and its SDK can be pointed at an installation that has not been upgraded.

test.runIf(hasHistory())(
  "an import into 0.3.0, which would send without Svix's signature, changes nothing",
  { timeout: 150_000 },
  async () => {
    await using installation = await install("0.3.0");
    const { databaseUrl, env, released } = installation;
    await using previous = await startDeliveryFixture({
      databaseUrl,
      env,
      workers: false,
      root: released.root,
    });
    await using svix = await startSvixServer([application({ uid: "acme" }, [endpoint()])]);
    const { ended } = startCommand(["import", "svix", "--svix-url", svix.url, "--yes"], {
      cwd: released.root,
      env: {
        WEIR_URL: previous.weir.baseUrl,
        WEIR_TOKEN: await previous.weir.token(),
        SVIX_AUTH_TOKEN: SVIX_TOKEN,
      },
    });
    expect(await ended).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("older than Weir 0.4.0") as string,
    });
    expect((await previous.clients.tenants.listTenants({})).tenants).toEqual([]);
  },
);

test.runIf(hasHistory())(
  "on 0.4.0, it plans a recovery, and says that filters and cancellations need an upgrade",
  async () => {
    await using installation = await install("0.4.0");
    const { databaseUrl, env, released } = installation;
    await using old = await startDeliveryFixture({ databaseUrl, env, workers: false, root: released.root });
    const { name } = await old.pull();
    const cliEnv = { WEIR_URL: old.weir.baseUrl, WEIR_TOKEN: await old.weir.token() };
    const run = (words: string) => runWithEnv(cliEnv, ["deliveries", ...words.split(" "), name]);
    expect((await run("recover --since now-1h")).stdout).toMatch(/^To retry +0$/m);
    const refusal = { code: 3, stderr: expect.stringContaining("Upgrade the server.") as string };
    for (const words of ["recover --since now-1h --filter type=a", "cancel --all --pause"])
      expect(await run(`${words} --yes`)).toMatchObject(refusal);
  },
  150_000,
);

test.runIf(hasHistory())(
  "on 0.5.0, the status shows the dependencies, and fails because the rest was not checked",
  async () => {
    await using installation = await install("0.5.0");
    const { databaseUrl, env, released } = installation;
    await using old = await startDeliveryFixture({ databaseUrl, env, workers: false, root: released.root });
    const { code, stdout } = await runCli(old.weir, "status");
    expect(stdout).toMatch(
      /^postgresql +ok .*^storage +ok .*^dead letters +problem +not checked.* is older/ms,
    );
    expect(code).toBe(1);
  },
  150_000,
);

test.runIf(hasHistory()).each(["0.6.0", "0.7.1"] as const)(
  "on %s, a consumer loses no acknowledgement, in binary or JSON",
  async (version) => {
    await using installation = await install(version);
    const { databaseUrl, env, released } = installation;
    await using old = await startDeliveryFixture({ databaseUrl, env, workers: false, root: released.root });
    await old.weir.startWorker();
    for (const useBinaryFormat of [true, false]) {
      const queue = await old.pull({ lease: { seconds: 600n } });
      const ids = ["a", "b", "c"];
      await queue.publish(...ids);
      const transport = createConnectTransport({
        baseUrl: old.weir.baseUrl,
        useBinaryFormat,
        async fetch(url, init) {
          (init!.headers as Headers).set("authorization", `Bearer ${await old.weir.token()}`);
          return fetch(url, init);
        },
      });
      const consumer = startConsuming(createWeirClient({ transport }), queue, () => {}, { concurrency: 1 });
      for (const id of ids) expect((await queue.until(id, "DELIVERED")).attemptCount).toBe(1);
      await consumer.stop();
    }
  },
  150_000,
);

/** Runs `weir subscriptions` against a server. `apply` writes a file with one pull subscription into `folder`. */
async function subscriptionCommands({ weir }: DeliveryFixture, folder: string) {
  const cliEnv = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token() };
  const run = (words: string) => runWithEnv(cliEnv, ["subscriptions", ...words.split(" ")]);
  const apply = (id: string, setting: string) => {
    const file = join(folder, "subscriptions.yaml");
    writeFileSync(file, `subscriptions: {${id}: {pull: {}, ${setting}}}`);
    return run(`apply ${file} --yes`);
  };
  return { run, apply };
}

test.runIf(hasHistory())(
  "on 0.6.0, a delay or a start time changes nothing, and a file without them is applied",
  async () => {
    await using installation = await install("0.6.0");
    const { databaseUrl, env, released } = installation;
    await using old = await startDeliveryFixture({ databaseUrl, env, workers: false, root: released.root });
    const { run, apply } = await subscriptionCommands(old, released.root);
    await run("create a --pull");
    expect((await apply("a", "description: Kept")).stdout).toBe("Changed subscriptions/a\n");
    for (const refused of [
      await run("create b --pull --delay 1h"),
      await run("create b --pull --since now-1h"),
      await run("update a --delay 1h --description Lost"),
      await apply("a", "delay: 1h"),
      await apply("b", "delay: 1h"),
      await apply("b", "start_time: now-1h"),
    ])
      expect(refused).toMatchObject({
        code: 2,
        stderr: expect.stringContaining("Upgrade the server.") as string,
      });
    expect((await old.clients.subscriptions.listSubscriptions({})).subscriptions).toMatchObject([
      { description: "Kept" },
    ]);
  },
  150_000,
);

test.runIf(hasHistory())(
  "on 0.7.0, late_after, a limit or a group changes nothing, and a file without them is applied",
  async () => {
    await using installation = await install("0.7.0");
    const { databaseUrl, env, released } = installation;
    await using old = await startDeliveryFixture({ databaseUrl, env, workers: false, root: released.root });
    const { run, apply } = await subscriptionCommands(old, released.root);
    await run("create a --pull");
    expect((await apply("a", "description: Kept")).stdout).toBe("Changed subscriptions/a\n");
    for (const refused of [
      await run("create b --pull --late-after 1h"),
      await run("update a --late-after 1h --description Lost"),
      await apply("a", "late_after: 1h"),
      await apply("b", "late_after: 1h"),
      await run("create b --pull --max-in-flight 1"),
      await run("update a --fair-by source"),
    ])
      expect(refused).toMatchObject({ code: 2, stderr: expect.stringMatching(/needs? Weir 0.8/) as string });
    expect((await old.clients.subscriptions.listSubscriptions({})).subscriptions).toMatchObject([
      { description: "Kept" },
    ]);
  },
  150_000,
);

test.runIf(hasHistory())(
  "on 0.8.0, an expectation changes nothing, --overdue and selections list nothing else, and a file without them is applied",
  async () => {
    await using installation = await install("0.8.0");
    const { databaseUrl, env, released } = installation;
    await using old = await startDeliveryFixture({ databaseUrl, env, root: released.root });
    const { run, apply } = await subscriptionCommands(old, released.root);
    await run("create a --pull");
    expect((await apply("a", "description: Kept")).stdout).toBe("Changed subscriptions/a\n");
    await (await old.pull()).publish("waiting");
    const cliEnv = { WEIR_URL: old.weir.baseUrl, WEIR_TOKEN: await old.weir.token() };
    for (const refused of [
      await run("create b --pull --expect-every 1h"),
      await run("create b --expect-every 1h"),
      await run("create b --expect type=paid --within 1h"),
      await run("update a --expect-every 1h --description Lost"),
      await apply("a", "expect_every: 1h"),
      await apply("b", "expect_every: 1h"),
      await runWithEnv(cliEnv, ["deliveries", "list", "--overdue"]),
    ])
      expect(refused).toMatchObject({ code: 2, stderr: expect.stringContaining("needs Weir 0.9") as string });
    for (const words of ["list --consumer laptop", "summary", "recover --consumer laptop --mode all --yes"])
      expect(await runWithEnv(cliEnv, ["deliveries", ...words.split(" "), "a"])).toMatchObject({
        stdout: "",
        stderr: expect.stringContaining("need Weir 0.9") as string,
      });
    expect((await old.clients.subscriptions.listSubscriptions({})).subscriptions).toMatchObject([
      { description: "Kept" },
      {},
    ]);
  },
  150_000,
);
