import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterEach, beforeEach, expect, it } from "vitest";

import { freePort, rememberedPorts, listenError } from "./ports.ts";

let folder: string;
let file: string;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "weir-ports-"));
  file = join(folder, "ports.json");
});

afterEach(() => rmSync(folder, { recursive: true }));

it("are never given out twice, in this process or in another", async () => {
  // Among this many ports that were chosen at random, several would be the same.
  const count = 200;
  const ports: number[] = [];
  for (let index = 0; index < count; index += 1) {
    const first = await freePort(2);
    ports.push(first, first + 1);
  }
  const script = `const { freePort } = await import(${JSON.stringify(import.meta.resolve("./ports.ts"))});
    for (let index = 0; index < ${count}; index += 1) console.log(String(await freePort()));`;
  const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "--eval", script]);
  ports.push(...stdout.trim().split("\n").map(Number));
  expect(new Set(ports).size).toBe(3 * count);
  expect(await listenError(ports[0]!, "127.0.0.1")).toBeUndefined();
});

it("are distinct, and the same the next time", async () => {
  const ports = await rememberedPorts(file, ["kafka", "postgres"]);
  expect(ports.kafka).not.toBe(ports.postgres);
  expect(await rememberedPorts(file, ["kafka", "postgres"])).toEqual(ports);
});

it("are replaced if they have become busy", async () => {
  const { kafka, postgres } = await rememberedPorts(file, ["kafka", "postgres"]);
  const other = createServer().listen(kafka, "127.0.0.1");
  await once(other, "listening");
  expect(await listenError(kafka, "127.0.0.1")).toBe("EADDRINUSE");
  const again = await rememberedPorts(file, ["kafka", "postgres"]);
  expect(again.kafka).not.toBe(kafka);
  expect(again.postgres).toBe(postgres);
  other.close();
  await once(other, "close");
});

it("are replaced if they are reserved, even though nothing listens yet", async () => {
  const { kafka } = await rememberedPorts(file, ["kafka"]);
  expect((await rememberedPorts(file, ["kafka"], [kafka])).kafka).not.toBe(kafka);
});

it("are replaced if the file has duplicates or is invalid", async () => {
  const port = await freePort();
  writeFileSync(file, JSON.stringify({ kafka: port, postgres: port }));
  const ports = await rememberedPorts(file, ["kafka", "postgres"]);
  expect(ports.kafka).toBe(port);
  expect(ports.postgres).not.toBe(port);
  writeFileSync(file, '{"kafka": "no"');
  expect((await rememberedPorts(file, ["kafka"])).kafka).toBeGreaterThan(0);
});
