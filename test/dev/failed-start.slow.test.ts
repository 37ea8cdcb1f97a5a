import { once } from "node:events";
import { existsSync, mkdtempSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";

import { freePort } from "../../dev/process/ports.ts";
import { CLOSED_ADDRESS } from "../support/closed-address.ts";
import { createServiceFolder } from "../support/local-services.ts";
import { startLauncher } from "../support/programs/launcher.ts";

const { folder, remove } = createServiceFolder("weir-launcher-");
afterAll(remove);

describe("a failed start", () => {
  const failedStart = async (settings: Readonly<Record<string, string>>): Promise<string> => {
    const dataFolder = mkdtempSync(join(folder, "refused-"));
    const { code, stderr } = await startLauncher(dataFolder, settings).ended;
    expect(code).toBe(1);
    expect(existsSync(join(dataFolder, "lock"))).toBe(false);
    // No service was started.
    expect(existsSync(join(dataFolder, "kafka"))).toBe(false);
    expect(existsSync(join(dataFolder, "postgres"))).toBe(false);
    return stderr.trim();
  };

  it("names WEIR_PORT if the port is busy", async () => {
    const other = createServer().listen(0, "127.0.0.1");
    await once(other, "listening");
    const address = other.address() as { port: number };
    expect(await failedStart({ WEIR_PORT: String(address.port) })).toBe(
      `Port ${address.port} of 127.0.0.1 is not available (EADDRINUSE): set WEIR_PORT to another port. Then give clients the new address in WEIR_URL.`,
    );
    other.close();
  });

  it("names both settings if two ports are equal, and the right setting if one is busy", async () => {
    const other = createServer().listen(0, "127.0.0.1");
    await once(other, "listening");
    const taken = String((other.address() as { port: number }).port);
    const free = String(await freePort());
    expect(await failedStart({ WEIR_PORT: free, WEIR_WORKERS_PORT: free })).toBe(
      `WEIR_PORT and WEIR_WORKERS_PORT are both ${free}: set WEIR_WORKERS_PORT to another port.`,
    );
    expect(await failedStart({ WEIR_PORT: free, WEIR_WORKERS_PORT: taken })).toBe(
      `Port ${taken} of 127.0.0.1 is not available (EADDRINUSE): set WEIR_WORKERS_PORT to another port.`,
    );
    other.close();
  });

  it("names WEIR_HOST if it is not a local address", async () => {
    expect(await failedStart({ WEIR_PORT: "0", WEIR_HOST: "203.0.113.7" })).toBe(
      "Cannot listen on 203.0.113.7 (EADDRNOTAVAIL): set WEIR_HOST to an address of this machine.",
    );
  });

  it("names an empty secret file", async () => {
    const dataFolder = mkdtempSync(join(folder, "secret-"));
    writeFileSync(join(dataFolder, "jwt-secret"), "");
    const { code, stderr } = await startLauncher(dataFolder, {}).ended;
    expect(code).toBe(1);
    expect(stderr).toContain(`${join(dataFolder, "jwt-secret")} does not contain a key`);
  });

  it("says what is missing if OpenSearch needs Kafka, and there is neither Java nor Docker", async () => {
    const settings = { WEIR_PORT: "0", WEIR_OPENSEARCH_URL: `http://${CLOSED_ADDRESS}`, PATH: "" };
    expect(await failedStart(settings)).toMatch(/^Kafka needs Java 25 with Maven, or Docker;[^\n]*$/);
  });

  it("names the data folder if it is not writable", async () => {
    const { code, stderr } = await startLauncher("/dev/null/weir", {}).ended;
    expect(code).toBe(1);
    expect(stderr.trim()).toBe(
      "The data folder /dev/null/weir cannot be written (ENOTDIR): set WEIR_DEV_DATA_DIR to another folder.",
    );
  });

  it("names every bad setting at once", async () => {
    const stderr = await failedStart({ WEIR_PORT: "many", WEIR_KAFKA_BROKERS: "no port" });
    expect(stderr).toContain("WEIR_PORT ");
    expect(stderr).toContain("WEIR_KAFKA_BROKERS ");
  });
});
