import { once } from "node:events";
import { createServer } from "node:net";
import { expect, it } from "vitest";

import { freePort } from "../process/ports.ts";
import { postgresAddress, untilReached } from "./external-service.ts";

it("names the service and its setting while it waits", async () => {
  const port = await freePort();
  const said: string[] = [];
  const service = {
    name: "PostgreSQL",
    setting: "WEIR_DATABASE_URL",
    addresses: [`127.0.0.1:${port}`],
  } as const;
  const server = createServer();
  await untilReached(service, {
    say: (line) => {
      said.push(line);
      server.listen(port, "127.0.0.1");
    },
  });
  expect(said).toEqual([`waiting for PostgreSQL at 127.0.0.1:${port} (WEIR_DATABASE_URL)`]);
  await untilReached(service, { say: (line) => said.push(line) });
  expect(said).toHaveLength(1);
  server.close();
  await once(server, "close");
});

it("times out with the name of the setting", async () => {
  const addresses = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
  const waiting = untilReached(
    { name: "Kafka", setting: "WEIR_KAFKA_BROKERS", addresses },
    { say: () => {}, timeoutMs: 100 },
  );
  await expect(waiting).rejects.toThrow(
    /^Kafka at 127.0.0.1:\d+, 127.0.0.1:\d+ \(WEIR_KAFKA_BROKERS\) was not reached within 0.1 s: ECONN/,
  );
});

it.each([
  ["postgres://weir:secret@db.example/weir", "db.example:5432"],
  ["postgresql://[::1]:5433/weir", "[::1]:5433"],
  ["postgres:///weir?host=/run/postgresql", undefined],
  ["postgres://weir:secret@/weir?host=/run/postgresql", undefined],
  ["postgres://weir@%2Frun%2Fpostgresql/weir", undefined],
])("finds the address in %s", (url, address) => {
  expect(postgresAddress(url)).toBe(address);
});
