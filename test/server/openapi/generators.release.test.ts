import { randomBytes } from "node:crypto";
import { cpSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";

import { type OpenApiDocument } from "#core/openapi.ts";
import { cacheFolder } from "../../../dev/broker/jars.ts";
import { type Download, fetchWithMaven } from "../../../dev/process/maven.ts";
import { blocksOf, ROOT } from "../../support/markdown.ts";
import { installPython, need, offer, run } from "../../support/programs/toolchains.ts";
import { CLOSED_ADDRESS } from "../../support/closed-address.ts";
import { INSTALL_MS } from "../../support/install-limit.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { loadReference } from "./reference.ts";

// Follows docs/getting-started/clients.md: generates each client from the OpenAPI document, and runs a program with it.

const CLIENTS = join(import.meta.dirname, "clients");

const OPENAPI_GENERATOR: Download = {
  prefix: "openapi-generator",
  title: "openapi-generator",
  megabytes: 33,
  pom: join(CLIENTS, "pom.xml"),
  goal: (folder) => ["dependency:copy", `-DoutputDirectory=${folder}`],
};

const [python, go] = await Promise.all([
  offer("openapi-python-client", () => installPython(join(CLIENTS, "requirements.txt"))),
  offer("openapi-generator", async () => {
    await need("go", ["version"], "Go");
    const say = (line: string): void => void process.stderr.write(`${line}\n`);
    return join(await fetchWithMaven(cacheFolder(), OPENAPI_GENERATOR, { say }), "openapi-generator-cli.jar");
  }),
]);

/** What each program prints. It creates a webhook, publishes in three ways, reads two errors and searches. */
const PRINTED = {
  hasSecret: true,
  stages: ["STAGE_ACCEPTED", "STAGE_ACCEPTED", "STAGE_ACCEPTED"],
  invalidInBatch: "id",
  invalid: "id",
  found: { rpc: { by: "rpc" }, http: { by: "http" }, batch: { by: "batch" } },
};

let weir: Weir;
let document: OpenApiDocument;
beforeAll(async () => {
  weir = await startWeir({
    workers: true,
    env: {
      WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
      WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
    },
  });
  ({ document } = await loadReference(weir.baseUrl));
});
afterAll(() => weir[Symbol.asyncDispose]());

interface Project extends Disposable {
  readonly folder: string;
  /** Runs a shell command in the folder, and returns all its output. Throws if it fails. */
  sh(command: string): Promise<string>;
}

/** A folder with the document and the programs. `source` names their events and their subscription. */
async function createProject(source: string, own: Readonly<Record<string, string>> = {}): Promise<Project> {
  const folder = mkdtempSync(join(tmpdir(), "weir-openapi-"));
  cpSync(CLIENTS, folder, { recursive: true });
  writeFileSync(join(folder, "openapi.json"), JSON.stringify(document));
  const env = {
    WEIR_URL: weir.baseUrl,
    WEIR_TOKEN: await weir.token(),
    WEBHOOK_URL: `http://${CLOSED_ADDRESS}`,
    SOURCE: source,
    ...own,
  };
  return {
    folder,
    async sh(command) {
      const { code, output } = await run("sh", ["-c", `exec ${command}`], { cwd: folder, env });
      if (code !== 0) throw new Error(`${command}\n${output}`);
      return output;
    },
    [Symbol.dispose]: () => rmSync(folder, { recursive: true, force: true }),
  };
}

function documented(generator: string): string {
  return blocksOf("docs/getting-started/clients.md")
    .find(({ text }) => text.includes(generator))!
    .text.trim();
}

/** It is not in `clients/`, because the repository's type check would fail on its import of the client. */
const TYPESCRIPT = `
import { setTimeout as sleep } from "node:timers/promises";
import * as weir from "./weir-api.ts";

weir.defaults.baseUrl = process.env.WEIR_URL!;
weir.defaults.headers = { authorization: "Bearer " + process.env.WEIR_TOKEN };
const [source, time] = [process.env.SOURCE!, new Date().toISOString()];
const cloudEvent = (id: string) => ({ specversion: "1.0", id, source, type: "tried", time, data: { by: id } }) as const;
const structured = { headers: { "content-type": "application/cloudevents+json" } };

const created = await weir.createSubscription({
  subscriptionId: source,
  subscription: {
    filter: 'type = "none"',
    webhook: { url: process.env.WEBHOOK_URL!, extraSignature: { scheme: { provider: "PROVIDER_GITHUB" }, secret: "old secret" } },
  },
});
const attributes = { time: { ceTimestamp: time } };
const byRpc = await weir.createEvent({
  event: { specVersion: "1.0", id: "rpc", source, type: "tried", attributes, textData: '{"by":"rpc"}' },
});
const byHttp = await weir.publishCloudEvent(cloudEvent("http"), {}, structured);
const { results = [] } = await weir
  .publishCloudEventBatch([cloudEvent("batch"), cloudEvent("")], { headers: { "content-type": "application/cloudevents-batch+json" } })
  .catch(({ data }) => data as weir.WeirV1BatchCreateEventsResponse);
const error = (await weir.publishCloudEvent(cloudEvent(""), {}, structured).catch(({ data }) => data)) as weir.BatchError;

let events: Awaited<ReturnType<typeof weir.searchEvents>>["events"] = [];
while (events.length < 3) {
  await sleep(100);
  events = (await weir.searchEvents({ filter: 'source = "' + source + '"', withPreview: true })).events ?? [];
}
console.log(JSON.stringify({
  hasSecret: created.subscription?.webhook?.extraSignature?.hasSecret,
  stages: [byRpc, byHttp, results[0]].map(({ receipt }) => receipt?.stage),
  invalidInBatch: results[1].error?.details?.find((each) => each["@type"] === "type.googleapis.com/google.rpc.BadRequest")?.fieldViolations?.[0].field,
  invalid: error.details.find((each) => each.type === "google.rpc.BadRequest")?.debug.fieldViolations?.[0].field,
  found: Object.fromEntries(events.map((each) => [each.cloudEvent?.id, JSON.parse(each.dataPreview ?? "")])),
}));
`;

test(
  "oazapfts makes a typed client that publishes and searches",
  async () => {
    using project = await createProject("typescript");
    symlinkSync(join(ROOT, "node_modules"), join(project.folder, "node_modules"));
    writeFileSync(join(project.folder, "package.json"), '{ "type": "module" }');
    writeFileSync(join(project.folder, "main.ts"), TYPESCRIPT);
    await project.sh(documented("oazapfts"));
    await project.sh(
      "npx tsc --strict --skipLibCheck --types node --module nodenext --rewriteRelativeImportExtensions main.ts",
    );
    expect(JSON.parse(await project.sh("node main.js"))).toEqual(PRINTED);
  },
  INSTALL_MS,
);

test.skipIf("missing" in python)(
  "openapi-python-client makes every operation without a warning, and its client publishes and searches",
  async () => {
    const env = "peer" in python ? python.peer : {};
    const PATH = [join(env["PYTHONPATH"]!, "bin"), process.env["PATH"]].join(delimiter);
    using project = await createProject("python", { ...env, PATH });
    await project.sh(`${documented("openapi-python-client")} --fail-on-warning`);
    expect(JSON.parse(await project.sh("python3 main.py"))).toEqual({
      ...PRINTED,
      binaryStage: "STAGE_ACCEPTED",
      operations: Object.values(document.paths).flatMap((methods) => Object.keys(methods)).length,
    });
  },
  INSTALL_MS,
);

/** Any document in OpenAPI 3.1 with a relative server URL gets these. */
const USUAL_WARNINGS = /OpenAPI 3\.1 support is still in beta|'scheme' not defined in the spec/;

test.skipIf("missing" in go).each([
  ["documented", documented("openapi-generator-cli")],
  [
    "default",
    "java -jar openapi-generator-cli.jar generate -g go -i openapi.json -o weirapi -p withGoMod=false",
  ],
])(
  "openapi-generator with the %s options makes a Go client that publishes and searches",
  async (options, command) => {
    // Keeps Go from downloading another toolchain.
    using project = await createProject(`go-${options}`, {
      GOTOOLCHAIN: "local",
      GOFLAGS: "-buildvcs=false",
    });
    symlinkSync("peer" in go ? go.peer : "", join(project.folder, "openapi-generator-cli.jar"));
    await project.sh("go mod init example");
    const lines = (await project.sh(command)).split("\n");
    expect(lines.filter((line) => /\] (WARN|ERROR) /.test(line) && !USUAL_WARNINGS.test(line))).toEqual([]);
    await project.sh("go build -o main .");
    expect(JSON.parse(await project.sh("./main"))).toEqual(PRINTED);
  },
  INSTALL_MS,
);
