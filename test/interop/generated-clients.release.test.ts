import { cpSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";

import { DeliveryState } from "../../sdk/gen/weir/v1/delivery_pb.ts";
import { createWeirClient } from "../../sdk/index.ts";
import { blocksOf } from "../support/markdown.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { installPython, need, offer, run } from "../support/programs/toolchains.ts";

// Follows docs/getting-started/clients.md: generates each client, and runs a program with it against a server.

const ROOT = join(import.meta.dirname, "../..");

const folder = mkdtempSync(join(tmpdir(), "weir-clients-"));
cpSync(join(ROOT, "examples/clients"), folder, { recursive: true });
cpSync(join(import.meta.dirname, "grpc-python"), join(folder, "python"), { recursive: true });

const [python, go] = await Promise.all([
  offer("a generated Python client", () => installPython(join(folder, "python/requirements.txt"))),
  offer("a generated Go client", async () => {
    // Keeps Go from downloading another toolchain.
    const env = { GOTOOLCHAIN: "local", GOFLAGS: "-buildvcs=false" };
    await need("go", ["mod", "download"], "examples/clients/go/go.mod", { cwd: join(folder, "go"), env });
    return env;
  }),
]);

let weir: Weir;
beforeAll(async () => {
  weir = await startWeir({ workers: true });
});
afterAll(async () => {
  rmSync(folder, { recursive: true });
  await weir[Symbol.asyncDispose]();
});

for (const [language, offered, out, example] of [
  ["python", python, ".", ["python3", "main.py"]],
  ["go", go, "gen", ["go", "run", "."]],
] as const) {
  test.skipIf("missing" in offered)(
    `a generated ${language} client publishes, searches and tails`,
    async () => {
      const token = await weir.token({ scope: "events.write events.read" });
      const env = { ...("peer" in offered && offered.peer), WEIR_URL: weir.baseUrl, WEIR_TOKEN: token };
      const options = { cwd: join(folder, language), env };
      const generated = await run("npm", ["--prefix", ROOT, "run", "client", "--", language, out], options);
      if (generated.code !== 0) throw new Error(generated.output);

      const { code, stdout, output } = await run(example[0], example.slice(1), options);
      if (code !== 0) throw new Error(output);
      const name = /^published (events\/%2Fexamples%2F\S+)/.exec(stdout)?.[1];
      expect(stdout).toBe(`published ${name}\nfound ${name}\ntailed ${name} {"amount":120}\n`);
    },
    INSTALL_MS,
  );
}

test.skipIf("missing" in go)(
  "with the manual's Buf template, a Go program publishes default values, and acknowledges only what it has handled",
  async () => {
    const cwd = join(folder, "go-template");
    cpSync(join(ROOT, "examples/clients/go"), cwd, { recursive: true });
    const blocks = blocksOf("docs/getting-started/clients.md");
    writeFileSync(join(cwd, "buf.gen.yaml"), blocks.find(({ language }) => language === "yaml")!.text);
    const env = {
      ...("peer" in go && go.peer),
      PATH: `${join(ROOT, "node_modules/.bin")}:${process.env["PATH"]}`,
      WEIR: ROOT,
      WEIR_URL: weir.baseUrl,
      WEIR_TOKEN: await weir.token({ scope: "events.write deliveries.pull" }),
    };
    const commands = blocks.find(({ text }) => text.includes("buf generate"))!.text;
    const generated = await run("sh", ["-ec", commands], { cwd, env });
    if (generated.code !== 0) throw new Error(generated.output);

    const token = await weir.token({
      scope: "events.write events.read subscriptions.write subscriptions.read",
    });
    const client = createWeirClient({ baseUrl: weir.baseUrl, token });
    const type = "com.example.order.paid";
    await client.subscriptions.createSubscription({
      subscriptionId: "invoices",
      subscription: {
        filter: `type = "${type}"`,
        destination: { case: "pull", value: {} },
        retry: { delays: [{ seconds: 3600n }] },
      },
    });
    for (const data of [
      { priceCents: "lots" },
      { orderId: "o-2", priceCents: 100, taxCents: 19, added: true },
    ]) {
      const { name } = await client.publish({ source: "/shop", type, data });
      await client.search.waitForEvent({ name });
    }

    const { code, stdout, output } = await run("go", ["run", "./invoices"], { cwd, env });
    if (code !== 0) throw new Error(output);
    expect(stdout.trim().split("\n").toSorted()).toEqual(["invoiced o-1 4200", "invoiced o-2 119"]);
    const { deliveries } = await client.deliveries.listDeliveries({ parent: "subscriptions/invoices" });
    expect(deliveries).toMatchObject([
      { state: DeliveryState.DELIVERED },
      { state: DeliveryState.DELIVERED },
      { state: DeliveryState.RETRYING, lastAttempt: { error: expect.stringContaining("lots") as string } },
    ]);
    const { data } = await client.get(deliveries[0]!.event);
    expect(data).toEqual({ orderId: "o-1", priceCents: "4200", taxCents: "0" });
  },
  INSTALL_MS,
);
