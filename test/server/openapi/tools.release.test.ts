import { execFile, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";

import { CLOSED_ADDRESS } from "../../support/closed-address.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { framesOf, loadReference, type Reference } from "./reference.ts";

const MODULES = join(import.meta.dirname, "../../../node_modules");

let weir: Weir;
let reference: Reference;
let folder: string;
let env: NodeJS.ProcessEnv;
beforeAll(async () => {
  weir = await startWeir({
    workers: true,
    env: {
      WEIR_WORKER_ROLES: "persist,index,maintain",
      WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
      WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
    },
  });
  reference = await loadReference(weir.baseUrl);
  folder = mkdtempSync(join(tmpdir(), "weir-openapi-"));
  writeFileSync(join(folder, "openapi.json"), JSON.stringify(reference.document));
  env = {
    PATH: [join(MODULES, ".bin"), process.env["PATH"]].join(delimiter),
    HOME: folder,
    WEIR_URL: weir.baseUrl,
    WEIR_TOKEN: await weir.token(),
    REDOCLY_TELEMETRY: "off",
    REDOCLY_SUPPRESS_UPDATE_NOTICE: "true",
  };
});
afterAll(async () => {
  await weir[Symbol.asyncDispose]();
  rmSync(folder, { recursive: true, force: true });
});

/** Runs a shell command in the folder, and returns its output. */
async function sh(command: string): Promise<Buffer> {
  const options = { cwd: folder, env, encoding: "buffer", maxBuffer: 2 ** 24 } as const;
  const { stdout } = await promisify(execFile)("sh", ["-c", command], options).catch((error: unknown) => {
    throw new Error(`${String(error)}\n${String((error as { stdout: unknown }).stdout)}`);
  });
  return stdout;
}

it("passes Redocly's strictest rules, also on a server for tenants", async () => {
  const own = { WEIR_TENANTS_ONLY: "true", WEIR_JWT_ALGORITHM: "", WEIR_JWT_SECRET: "" };
  await using server = await startWeir({ databaseUrl: weir.databaseUrl, env: own });
  writeFileSync(join(folder, "tenants.json"), JSON.stringify((await loadReference(server.baseUrl)).document));
  const output = await sh(
    "redocly lint --extends recommended-strict --format stylish openapi.json tenants.json 2>&1",
  );
  expect(output.toString()).toContain("Your API descriptions are valid");
});

describe("the commands in the document", () => {
  const commands = () =>
    Object.entries(reference.document.paths).flatMap(([path, methods]) =>
      Object.entries(methods).flatMap(([method, operation]) =>
        operation["x-codeSamples"].map(({ source }) => ({
          path,
          method,
          source,
          name: operation.operationId,
        })),
      ),
    );

  /** Runs a curl command, and fails unless the document describes its response. */
  async function curl({ method, path, source }: ReturnType<typeof commands>[number]) {
    const filled = source
      .replace("https://HOST", `http://${CLOSED_ADDRESS}`)
      .replace("ACK_ID", "1-1")
      .replace("SOURCE:ID", "%2Fshop:order-1")
      .replace("redrives/ID", "redrives/00000000-0000-4000-8000-000000000001")
      .replace(/(deliveries|erasures|recoveries|tokens)\/ID|(entries)\/SEQUENCE/, "$1$2/1")
      .replace(":PARTITION:OFFSET", ":0:0")
      .replaceAll(/\b(ID|TENANT)\b/g, "example");
    const output = await sh(`${filled} --silent --write-out '\\n%{http_code} %{content_type}'`);
    const split = output.lastIndexOf("\n");
    const [status, contentType = ""] = output.toString("utf8", split + 1).split(" ");
    const body = reference.expectDescribed(
      method,
      path,
      Number(status),
      contentType,
      output.subarray(0, split),
    );
    return { status: Number(status), body };
  }

  it("are valid requests, once their placeholders are replaced", async () => {
    const rejected = [];
    // It comes first, because other commands stop the consumer, and 503 is then the right answer.
    const rank = ({ path }: { path: string }): number => (path === "/statusz" ? 0 : 1);
    for (const each of commands().toSorted((a, b) => rank(a) - rank(b))) {
      if (each.source.startsWith("buf") || each.name === "TailEvents") continue;
      const { status, body } = await curl(each);
      const { code, end } = (body ?? {}) as { code?: string; end?: { error?: object } };
      // Most of the names do not exist, and GetCurrentTenant needs a tenant token.
      const isUnderstood =
        code === "not_found" || code === "failed_precondition" || each.name === "GetCurrentTenant";
      if ((status !== 200 && !isUnderstood) || end?.error) rejected.push({ name: each.name, body });
    }
    expect(rejected).toEqual([]);
  }, 120_000);

  it("export with curl and with buf curl, and publish on a stream", async () => {
    const named = (name: string) => commands().filter((each) => each.name === name);
    expect((await sh(named("StreamEvents")[0]!.source)).toString()).toContain('"receipt"');
    const [buf, plain] = named("ExportEvents");
    await vi.waitFor(async () => expect((await sh(buf!.source)).toString()).toContain("order-1"), {
      timeout: 30_000,
      interval: 500,
    });
    expect((await curl(plain!)).body).toMatchObject({
      messages: [{ events: expect.any(Array) as unknown }],
      end: {},
    });
  });

  it("follow a tail with curl", async () => {
    const { path, source } = commands().findLast(({ name }) => name === "TailEvents")!;
    // In its own process group, so that the signal reaches curl.
    const tail = spawn("sh", ["-c", source], { env, detached: true, stdio: ["ignore", "pipe", "ignore"] });
    const closed = once(tail, "close");
    let output = Buffer.alloc(0);
    tail.stdout.on("data", (chunk: Buffer) => (output = Buffer.concat([output, chunk])));
    try {
      await vi.waitFor(() => expect(framesOf(output)).not.toEqual([]), { timeout: 30_000 });
    } finally {
      process.kill(-tail.pid!);
      await closed;
    }
    const { messages } = reference.expectDescribed("POST", path, 200, "application/connect+json", output) as {
      messages: unknown[];
    };
    expect(messages[0]).toHaveProperty("opened");
  });
});
