import { spawn } from "node:child_process";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";

import { WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";

import { freePort } from "../../dev/process/ports.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { installPython, offer } from "../support/programs/toolchains.ts";

// Each receiver uses its framework's own JSON parsing, and answers with the payload that its handler saw.

const FOLDER = join(import.meta.dirname, "frameworks");
const python = await offer("Flask", () => installPython(join(FOLDER, "requirements.txt")));
const node = { peer: {} };
const DATA = { amount: 120, note: "grün" };

let fixture: DeliveryFixture;
beforeAll(async () => {
  fixture = await startDeliveryFixture();
}, 60_000);
afterAll(() => fixture[Symbol.asyncDispose]());

for (const [framework, program, script, offered, structured] of [
  ["Express", process.execPath, "express.mjs", node, { httpStatus: 200, responsePreview: "{}" }],
  ["Fastify", process.execPath, "fastify.mjs", node, { httpStatus: 415 }],
  ["Flask", "python3", "receiver.py", python, { httpStatus: 200 }],
] as const) {
  test.skipIf("missing" in offered)(
    `${framework} reads the json format, and treats the structured one as the manual says`,
    async () => {
      const port = await freePort();
      const hook = await fixture.webhook({
        url: `http://127.0.0.1:${port}/hook`,
        format: WebhookFormat.JSON,
      });
      const { name, secret } = hook;
      const receiver = spawn(program, [join(FOLDER, script)], {
        env: {
          ...process.env,
          ...("peer" in offered && offered.peer),
          PORT: String(port),
          WEBHOOK_SECRET: secret,
        },
        stdio: "ignore",
      });
      onTestFinished(() => void receiver.kill());
      const { subscriptions } = fixture.clients;
      const send = async () => (await subscriptions.testSubscription({ name })).attempt;
      await expect.poll(send, { timeout: 60_000 }).toMatchObject({ httpStatus: 200 });

      await hook.publish({ id: "a", datacontenttype: "application/json", data: JSON.stringify(DATA) });
      const { attempts } = await hook.until("a", "DELIVERED");
      expect(attempts.map(({ responsePreview }) => JSON.parse(responsePreview))).toEqual([
        { received: DATA },
      ]);

      await subscriptions.updateSubscription({
        subscription: { name, destination: { case: "webhook", value: { format: WebhookFormat.STRUCTURED } } },
      });
      expect(await send()).toMatchObject(structured);
    },
    120_000,
  );
}
