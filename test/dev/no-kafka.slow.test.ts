import { spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { afterAll, expect, onTestFinished, test } from "vitest";

import { createServiceFolder } from "../support/local-services.ts";
import { bundleEnvironment } from "../support/programs/bundle-environment.ts";
import { environment, startedProcesses } from "../support/programs/launcher.ts";
import { START_MS, startLocalWeir } from "./local-weir.ts";
import { ROOT } from "../support/programs/package.ts";

const { folder, remove } = createServiceFolder("weir-no-kafka-");
afterAll(remove);

/** A PATH on which both programs fail. Under root, the launcher needs the system's other programs to change users. */
function withoutJavaOrDocker(): string {
  for (const name of ["java", "docker"])
    writeFileSync(join(folder, name), "#!/bin/sh\nexit 127\n", { mode: 0o755 });
  return `${folder}${delimiter}${process.env["PATH"]}`;
}

test(
  "without Java or Docker, it starts on PostgreSQL, the demo and the shop work, and Weir outlives the demo",
  { timeout: START_MS },
  async () => {
    const data = join(folder, "demo");
    const {
      output,
      printed: launcherOutput,
      weir,
      stop,
    } = await startLocalWeir(data, { ...bundleEnvironment(), PATH: withoutJavaOrDocker() }, "--demo");
    expect(
      output
        .split("\n")
        .filter((line) => /kafka/i.test(line.replaceAll(folder, "")) && !line.includes("eyJ")),
    ).toEqual([
      expect.stringMatching(/the event log is in PostgreSQL, because Java is not installed, and Docker/),
    ]);
    expect([...startedProcesses(data).keys()]).not.toContain("Kafka");

    const shop = spawn(process.execPath, ["--import", `${ROOT}/examples/local.ts`, "examples/shop/main.ts"], {
      cwd: ROOT,
      env: { ...environment(), ...bundleEnvironment(), WEIR_DEV_DATA_DIR: data, PORT: "0" },
    });
    onTestFinished(() => void shop.kill("SIGKILL"));
    let printed = "";
    for (const stream of [shop.stdout, shop.stderr]) stream.on("data", (chunk) => (printed += chunk));
    for (const line of [
      /^webhook .* signature verified$/m,
      /^job .* shipped$/m,
      /^mail .* mailed$/m,
      /^mail .* failed\./m,
    ])
      await expect.poll(() => printed).toMatch(line);
    shop.kill("SIGKILL");

    await expect
      .poll(() => weir("status"))
      .toMatch(/^event log +ok +available, in PostgreSQL.*^dead letters +problem +3 /ms);
    await expect.poll(() => weir("sources")).toMatch(/^demo-payments +stripe +3 +1 /m);
    await expect
      .poll(() => weir("where", "/demo/orders", "order-demo-2"))
      .toContain("Stopped at com.acme.invoice.created, to demo-mail: failed, SMTP 550");

    for (const name of ["demo", "demo-traffic"]) {
      process.kill(startedProcesses(data).get(name)!.pid, "SIGKILL");
      await expect.poll(launcherOutput).toContain(`a part of the demo has stopped: ${name} (process `);
    }
    expect(await weir("sources")).toContain("demo-payments");
    expect(await stop()).toBe(0);
  },
);
