import { randomBytes } from "node:crypto";
import { SignJWT } from "jose";
import { expect, test } from "vitest";

import { createWeirClient } from "../../sdk/index.ts";
import { numbers } from "../../sdk/testing/publisher.ts";
import { startWeir } from "../support/weir.ts";
import { startFaultProxy } from "../support/sdk/fault-proxy.ts";
import { event, logged, run } from "./published-events.ts";

test("loses nothing and keeps the order per key across broken connections, lost responses and a server kill", async () => {
  const [keys, count] = [40, 6_000];
  const secret = randomBytes(32).toString("hex");
  const env = { WEIR_JWT_SECRET: secret };
  await using stack = new AsyncDisposableStack();
  const first = stack.use(await startWeir({ env }));
  const faulty = stack.use(await startFaultProxy(first.baseUrl));
  const replace = async (): Promise<void> => {
    first.server.kill();
    await first.server.exited;
    faulty.target(stack.use(await startWeir({ env, databaseUrl: first.databaseUrl })).baseUrl);
  };
  const token = await new SignJWT({ scope: "events.write" })
    .setProtectedHeader({ alg: "HS256" })
    .setSubject("publisher")
    .setExpirationTime("1h")
    .sign(Buffer.from(secret));
  const publisher = createWeirClient({ baseUrl: faulty.baseUrl, token, timeoutMs: 5_000 }).publisher({
    bufferEvents: 1_000,
  });
  let [acknowledged, faults] = [0, 0];
  let replaced: Promise<void> | undefined;
  const injectFault = (): void => {
    acknowledged += 1;
    if (acknowledged === count / 2) replaced = replace();
    if (acknowledged % 300 !== 0) return;
    faults += 1;
    if (faults % 2 === 0) faulty.cut();
    else faulty.loseNextAnswer();
  };
  const receipts: Promise<void>[] = [];
  for (const number of numbers(count)) {
    await publisher.ready();
    receipts.push(publisher.publish(event(`faulty-${String(number % keys)}`, number)).then(injectFault));
  }
  await publisher.close();
  await Promise.all([...receipts, replaced]);

  expect(faults).toBe(20);
  const wanted = numbers(keys).map((key) => {
    const subject = `faulty-${String(key)}`;
    return [
      subject,
      numbers(count / keys).map((at) => `${run}:${subject}:${String(key + at * keys)}`),
    ] as const;
  });
  expect(await logged(first, "faulty-")).toEqual(Object.fromEntries(wanted));
}, 120_000);
